"""Makes all threads of the process allocate from one of glibc's arenas.

Otherwise each thread gets its own, which keeps several MiB of freed buffers that no other thread can use.
Backups, snapshots and the archive pass through ever more threads, so the process would grow for hours.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Final

M_ARENA_MAX: Final = -8  # of malloc.h


def share_one_arena() -> None:
    """Set the limit, unless the operator has. Call this before any thread starts."""
    if "MALLOC_ARENA_MAX" in os.environ or "malloc.arena_max" in os.environ.get("GLIBC_TUNABLES", ""):
        return
    with suppress(ImportError, OSError, AttributeError):  # a Python without ctypes, or another C library
        import ctypes

        ctypes.CDLL(None).mallopt(M_ARENA_MAX, 1)
