"""Saves and deletes keys without overwriting what the user has not seen.

Every write is a transaction that compares revisions. Kubernetes' objects are refused, because the API server
validates and caches them.
"""

from __future__ import annotations

from contextlib import suppress

from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted, EtcdError, FutureRevision, OutcomeUnknown
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.values import is_kubernetes, key_text
from pyetcd.explore.work import Refused, Work

TTL_SECONDS_MAX = 9_000_000_000  # etcd's limit
DELETE_SECONDS = 60.0


class Conflict(Exception):
    """The key has changed since it was read, and nothing was written.

    `current` is None if the key is deleted. `original` is None if the key was new, or its past is compacted.
    """

    def __init__(self, key: bytes, current: KeyValue | None, original: KeyValue | None) -> None:
        super().__init__(f"someone else has {'written' if current else 'deleted'} {key_text(key)}")
        self.key = key
        self.current = current
        self.original = original


def refuse_kubernetes(key: bytes, *values: bytes | None) -> None:
    if any(value and is_kubernetes(key, value) for value in values):
        raise Refused(f"{key_text(key)} is a Kubernetes object, which is read-only here; use kubectl")


def save(
    client: Client, key: bytes, value: bytes, *, mod_revision: int, ttl: int | None = None, lease: int = 0
) -> int:
    """Write a key that was last changed at `mod_revision`, or create it with 0. Return the new revision.

    A `ttl` of None keeps the key's lease, 0 detaches it, and other seconds grant a new one. `lease` attaches
    the key to one that exists. Raises Conflict and Refused.
    """
    if ttl is not None and not 0 <= ttl <= TTL_SECONDS_MAX:
        raise Refused(f"the time to live must be between 0 and {TTL_SECONDS_MAX} seconds")
    if ttl is not None and lease:
        raise Refused("a key cannot get both a time to live and a lease")
    refuse_kubernetes(key, value)
    _check(client, key, mod_revision)
    granted = client.leases.grant(ttl) if ttl else 0
    put = txn.put(
        key, value, lease=lease or granted, keep_lease=ttl is None and not lease and mod_revision != 0
    )
    try:
        result = client.txn(txn.when(txn.mod_revision(key) == mod_revision).then(put))
        if not result.succeeded:
            raise _conflict(client, key, mod_revision)
    except (Conflict, EtcdError) as error:
        if granted and not isinstance(error, OutcomeUnknown):  # revoking could delete the saved key
            with suppress(EtcdError):
                client.leases.revoke(granted)
        raise
    return result.revision


def delete(client: Client, key: bytes, *, mod_revision: int) -> None:
    """Delete a key that was last changed at `mod_revision`. Raises Conflict and Refused."""
    _check(client, key, mod_revision)
    if not client.txn(txn.when(txn.mod_revision(key) == mod_revision).then(txn.delete(key))).succeeded:
        raise _conflict(client, key, mod_revision)


def delete_prefix(client: Client, prefix: bytes, *, revision: int) -> Work[int]:
    """Delete the keys that `count_keys` has counted at `revision`, all or none. The result is their number.

    Only the last step deletes. It raises Refused if a key under the prefix has been written since.
    """
    cursor = Cursor(client, prefix)
    for page in cursor.pages():
        for kv in page:
            refuse_kubernetes(kv.key, kv.value)
        yield cursor.progress(0)
    seen = min(revision, cursor.revision)
    guards = [txn.mod_revision(key, end=end) < seen + 1 for key, end in cursor.spans]
    deletions = [txn.delete(key, end=end) for key, end in cursor.spans]
    result = client.txn(txn.when(*guards).then(*deletions), timeout=DELETE_SECONDS)
    if not result.succeeded:
        raise Refused("nothing was deleted: keys under this prefix were written after they were counted")
    yield cursor.progress(sum(result[deletion].deleted for deletion in deletions))


def _check(client: Client, key: bytes, mod_revision: int) -> None:
    if not key:
        raise Refused("the key must not be empty")
    current = client.get(key)
    if current:
        refuse_kubernetes(key, current.value)
    if (current.mod_revision if current else 0) != mod_revision:
        raise _conflict(client, key, mod_revision)


def _conflict(client: Client, key: bytes, mod_revision: int) -> Conflict:
    try:
        original = client.get(key, revision=mod_revision) if mod_revision > 0 else None
    except Compacted, FutureRevision:
        original = None
    return Conflict(key, client.get(key), original)
