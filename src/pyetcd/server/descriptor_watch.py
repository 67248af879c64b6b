"""Warns, as etcd does, when the process has used most of its file descriptors."""

from __future__ import annotations

import asyncio
import resource
from concurrent.futures import Executor
from typing import Final

from pyetcd.base import logs
from pyetcd.server.port.process_metrics import open_descriptors
from pyetcd.store.storage.files import Files

INTERVAL_SECONDS: Final = 600.0  # as in etcd; counting many descriptors takes long

_log = logs.get("etcd")


async def watch_descriptors(files: Files, executor: Executor, limit: int) -> None:
    """Count the descriptors at intervals, and warn whenever they reach four fifths of `limit`."""
    while limit != resource.RLIM_INFINITY:
        try:
            used = await asyncio.get_running_loop().run_in_executor(executor, open_descriptors, files)
        except OSError as error:  # there may be none left for the listing
            _log.warn("failed to get file descriptor usage", {"error": error})
        else:
            if used >= limit // 5 * 4:
                _log.warn("80% of file descriptors are used", {"used": used, "limit": limit})
        await asyncio.sleep(INTERVAL_SECONDS)
