"""Runs `etcd` without the cycle collector. The first argument, the executable's path, is ignored.

On `REPORT`, it collects and prints the garbage. While the working directory has a file `full-PART`, writes to
paths that contain PART fail as on a full disk, except for a database's first pages.
"""

from __future__ import annotations

import errno
import gc
import os
import signal
import sys
from collections import Counter
from collections.abc import Sequence
from types import FrameType

from pyetcd.cli.executables import etcd
from pyetcd.store.storage.files import Data, OsFiles

REPORT = signal.SIGWINCH
REFUSED = "refused a write to"
GARBAGE = "garbage:"

_pwritev = OsFiles.pwritev


def report(number: int, frame: FrameType | None) -> None:
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    counts = Counter(map(name_of, gc.garbage))
    gc.garbage.clear()
    gc.collect()
    os.write(1, f"{GARBAGE} {counts.most_common(40) or ''}\n".encode())


def name_of(garbage: object) -> str:
    return garbage.f_code.co_qualname if isinstance(garbage, FrameType) else type(garbage).__qualname__


def pwritev(files: OsFiles, fd: int, parts: Sequence[Data], offset: int) -> None:
    path = os.readlink(f"/proc/self/fd/{fd}").removeprefix(os.getcwd())
    full = [name.removeprefix("full-") for name in os.listdir() if name.startswith("full-")]
    overwrites_start = offset + sum(map(len, parts)) <= min(files.size(fd), 16 << 10)
    if any(part in path for part in full) and not overwrites_start:
        os.write(1, f"{REFUSED} {path}\n".encode())
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    _pwritev(files, fd, parts, offset)


if __name__ == "__main__":
    gc.disable()
    signal.signal(REPORT, report)
    OsFiles.pwritev = pwritev
    OsFiles.pwrite = lambda files, fd, data, offset: pwritev(files, fd, [data], offset)
    del sys.argv[0]
    sys.exit(etcd())
