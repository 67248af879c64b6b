"""What members and tools share to free the tombstones of a large deletion.

A deletion leaves a record for each key, its tombstone. A compaction keeps those of its own revision, because
a watch may still start there, and Go etcd's hashes count them. Under the alarm NOSPACE, that deletion is
usually the latest revision. So freeing its tombstones takes one more revision, and a second compaction.
"""

from typing import Final

REVISION_KEY: Final = b".pyetcd/revision"  # it is put and deleted, only to make that revision
WORTH_SHARE: Final = 0.05  # of the quota; fewer tombstones can wait for the next compaction
_RECORD_BYTES: Final = 16 + 18 + 1  # the header in its page, the revision with its mark, and the key's tag


def tombstone_bytes(key: bytes) -> int:
    """Return the size of a key's tombstone in the database's file."""
    return _RECORD_BYTES + (len(key).bit_length() + 6) // 7 + len(key)
