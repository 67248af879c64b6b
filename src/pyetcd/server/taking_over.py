"""Waits for another process to release the data directory, as etcd waits for the database lock.

That process is usually shutting down, because its service was restarted or its pod replaced.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.store.storage.bolt import DatabaseLocked
from pyetcd.store.storage.wal import WalLocked

POLL_SECONDS = 0.05
PATIENCE_SECONDS = 10.0  # the wait before a warning, as in etcd
LOG_SECONDS = 3.0  # a stopping process releases the log shortly after the database

_log = logs.get("etcdserver")


async def once_free[T](open: Callable[[], T], data_dir: str) -> T:
    """Retry `open` until no other process locks the files, and return its result.

    Raise WalLocked if only the log stays locked: two members are then configured with the same log.
    """
    loop = asyncio.get_running_loop()
    began = loop.time()
    has_logged = False
    log_deadline: float | None = None  # counted from the first attempt that found only the log locked
    while True:
        try:
            return open()
        except (DatabaseLocked, WalLocked) as error:
            waited = loop.time() - began
            if isinstance(error, DatabaseLocked):
                log_deadline = None
            elif log_deadline is None:
                log_deadline = loop.time() + LOG_SECONDS
            elif loop.time() >= log_deadline:
                raise
            if not has_logged and waited >= PATIENCE_SECONDS:
                has_logged = True
                _log.warn(
                    "another process has the files of this data directory; waiting until it has ended",
                    {"data-dir": data_dir, "took": f"{waited:.1f}s", "error": error},
                )
        await asyncio.sleep(POLL_SECONDS)
