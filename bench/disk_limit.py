"""Limits the requests and bytes that a process may send to its disk, as a cloud volume does."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp

REQUESTS, BYTES = 3000, 250_000_000  # a second, of reads and again of writes


@contextmanager
def cloud_volume(path: Path) -> Iterator[list[str]]:
    """Make a cgroup that limits the disk of `path`. The value must precede a command to run it there.

    It covers the writes that the process syncs or starts, but not those that the kernel flushes by itself.
    """
    own = re.search(r"^\d+:blkio:(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    parent = Path(f"/sys/fs/cgroup/blkio{own[1]}") if own else None
    if parent is None or not os.access(parent, os.W_OK):
        raise SystemExit("A limit on the disk needs root, and the blkio controller of cgroup v1.")
    group = Path(mkdtemp(prefix="bench-", dir=parent))
    try:
        for direction in ("read", "write"):
            for unit, limit in (("iops", REQUESTS), ("bps", BYTES)):
                (group / f"blkio.throttle.{direction}_{unit}_device").write_text(f"{_disk_of(path)} {limit}")
        yield ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")]
    finally:
        group.rmdir()


def _disk_of(path: Path) -> str:
    """Return the major and minor number of the whole disk, because a partition cannot be limited."""
    number = path.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    return ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
