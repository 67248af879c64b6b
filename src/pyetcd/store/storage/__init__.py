"""A member's files, in etcd's formats: the write-ahead log, the bbolt database and snapshots.

Start at `wal.log` for the log, and at `backend` for the database. `backend` buffers writes and commits them
to `bolt`. `schema` names the buckets, and `files` is the interface to the file system.
"""
