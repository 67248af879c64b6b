"""Lets the syncs of single files hang. Unlike strace, this slows no other system call of a member."""

from __future__ import annotations

import struct
import threading
from contextlib import suppress
from fcntl import ioctl
from pathlib import Path

from bench.slow_syncs import CONTINUE, NOTIF_BYTES, NOTIF_RECV, NOTIF_SEND, intercept_syncs


class Syncs:
    """Sees the syncs of all processes that this thread starts later. Those of `hung_files` never return."""

    def __init__(self) -> None:
        self.hung_files: set[Path] = set()
        threading.Thread(target=self._serve, args=(intercept_syncs(),), daemon=True).start()

    def _serve(self, listener: int) -> None:
        while True:
            with suppress(FileNotFoundError):  # the sync was interrupted
                notice = ioctl(listener, NOTIF_RECV, bytes(NOTIF_BYTES))
                sync, thread, descriptor = struct.unpack_from("QI20xI", notice)  # a struct seccomp_notif
                if Path(f"/proc/{thread}/fd/{descriptor}").readlink() not in self.hung_files:
                    ioctl(listener, NOTIF_SEND, struct.pack("QqiI", sync, 0, 0, CONTINUE))
