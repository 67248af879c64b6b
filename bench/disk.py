"""Waits until the disk has recovered from the case before.

That case leaves files to free. A virtual machine may also return freed memory to its host, and its disk then
stalls every few seconds, for as long as twenty seconds after a process of 6 GiB has ended.
"""

from __future__ import annotations

import os
import time
from tempfile import TemporaryFile

STALL_SECONDS = 0.05
CALM_SECONDS = 3.0
PATIENCE_SECONDS = 60.0


def wait_until_calm() -> None:
    """Return once no sync has stalled for `CALM_SECONDS`. Give up on a disk that is always slow."""
    os.sync()
    began = calm_since = time.monotonic()
    with TemporaryFile() as file:
        while (now := time.monotonic()) < min(calm_since + CALM_SECONDS, began + PATIENCE_SECONDS):
            os.pwrite(file.fileno(), b"x", 0)
            os.fdatasync(file.fileno())
            if time.monotonic() - now > STALL_SECONDS:
                calm_since = time.monotonic()
            time.sleep(0.01)
