"""The numbers by which a server knows its calls. Those of the wire's calls are never negative."""

from __future__ import annotations


def is_local(call: int) -> bool:
    """Return whether a call comes from within the process, as those of the JSON gateway do."""
    return call < 0
