"""Computes the key ranges that requests name."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the range end for all keys with this prefix, or `\\0` if there is no upper bound."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes((kept[-1] + 1,)) if kept else b"\0"
