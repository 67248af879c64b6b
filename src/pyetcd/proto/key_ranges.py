"""Computes the key ranges that requests name, and recognises the keys of locks."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the range end for all keys with this prefix, or `\\0` if there is no upper bound."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes((kept[-1] + 1,)) if kept else b"\0"


def is_contender(key: bytes, lease: int) -> bool:
    """Return whether a key with this lease holds or waits for a lock or an election."""
    return lease != 0 and key.endswith(b"/%x" % lease)
