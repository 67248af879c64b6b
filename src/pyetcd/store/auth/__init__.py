"""Authentication and authorization: users, roles, permissions, tokens and passwords. Start at `store`.

The state lives in etcd's three auth buckets, in etcd's encoding. Only log entries change it, so it is the
same on every member. Each change raises the auth revision. A request carries the auth revision at which its
caller was identified. If that revision is outdated when the request is applied, the request fails with
"revision of auth store is old", because the permissions may have changed.

| module | responsibility |
| --- | --- |
| `caller` | the identity behind a request: a user name and an auth revision |
| `accounts` | users and roles in the database |
| `intervals`, `access` | the keys that a user may read and write |
| `store` | permission checks, changes to users and roles, enabling and disabling |
| `entries` | dispatching auth entries of the log to the store |
| `requests` | the permissions that a request needs, including nested transactions |
| `passwords`, `remembered` | bcrypt in a bounded thread pool, and the password cache |
| `provider`, `tokens`, `simple_tokens`, `signed_tokens` | the tokens that identify a user on a request |
| `token_form`, `signing` | the encoding of signed tokens, and their algorithms and keys |
"""
