"""Names the queue of a semaphore, for both clients and for the tools that list its holders."""

from __future__ import annotations

import re

_QUEUE = re.compile(rb"(.+)/semaphore-([1-9][0-9]{0,18})", re.DOTALL)


def queue_of(name: bytes, size: int) -> bytes:
    """Return what stands before `/<lease ID>` in the keys of a semaphore."""
    return b"%s/semaphore-%d" % (name, size)


def name_and_size(queue: bytes) -> tuple[bytes, int]:
    """Undo `queue_of`. For the queue of a lock or an election, return it and 0."""
    match = _QUEUE.fullmatch(queue)
    return (match[1], int(match[2])) if match else (queue, 0)
