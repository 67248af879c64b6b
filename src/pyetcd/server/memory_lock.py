"""`--memory-mlock`: keeps the process's memory from being swapped out.

etcd locks only the database's pages. We lock all of the process's pages as they are first used. Under a
finite RLIMIT_MEMLOCK, an allocation could then fail while serving, so the member refuses to start.
"""

from __future__ import annotations

import ctypes
import os
import resource
from collections.abc import Callable
from typing import Final

CURRENT: Final = 1
FUTURE: Final = 2
ON_FAULT: Final = 4  # mapped pages take no memory until they are touched

Lock = Callable[[int], int]
"""`mlockall`: takes flags, returns 0 or an errno."""


def mlockall(flags: int) -> int:
    return ctypes.get_errno() if _libc().mlockall(flags) else 0


def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def lock_memory(lock: Lock = mlockall, limit: Callable[[], int] | None = None) -> None:
    """Lock the memory, or raise OSError. `limit` returns the lockable bytes, or -1 for unlimited."""
    allowed = (limit or _limit)()
    if allowed != resource.RLIM_INFINITY:
        number, why = 1, f"only {allowed} bytes may be locked (RLIMIT_MEMLOCK, LimitMEMLOCK of systemd)"
    else:
        number = lock(CURRENT | FUTURE | ON_FAULT)
        why = os.strerror(number).lower()
    if number:
        raise OSError(number, f"--memory-mlock: {why}")


def _limit() -> int:
    """Return the limit after raising it as far as allowed. It does not apply to root."""
    if os.geteuid() == 0:
        return resource.RLIM_INFINITY
    _, hard = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (hard, hard))
    return hard
