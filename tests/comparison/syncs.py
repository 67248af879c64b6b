"""Lets the syncs of single files hang. Unlike strace, this slows no other system call of a member."""

from __future__ import annotations

import struct
import threading
from contextlib import suppress
from fcntl import ioctl
from pathlib import Path

from bench.slow_syncs import CONTINUE, NOTIF_BYTES, NOTIF_RECV, NOTIF_SEND, intercept_syncs


class Syncs:
    """Sees the syncs of all processes that this thread starts later. Those of `hung_files` do not return."""

    def __init__(self) -> None:
        self.hung_files: set[Path] = set()
        self.hanging: list[int] = []  # the IDs of those syncs
        self._listener = intercept_syncs()
        threading.Thread(target=self._serve, daemon=True).start()

    def release(self) -> None:
        self.hung_files.clear()
        while self.hanging:
            self._continue(self.hanging.pop())

    def _serve(self) -> None:
        while True:
            with suppress(FileNotFoundError):  # the sync was interrupted
                notice = ioctl(self._listener, NOTIF_RECV, bytes(NOTIF_BYTES))
                sync, thread, descriptor = struct.unpack_from("QI20xI", notice)  # a struct seccomp_notif
                if Path(f"/proc/{thread}/fd/{descriptor}").readlink() in self.hung_files:
                    self.hanging.append(sync)
                else:
                    self._continue(sync)

    def _continue(self, sync: int) -> None:
        ioctl(self._listener, NOTIF_SEND, struct.pack("QqiI", sync, 0, 0, CONTINUE))
