"""Limits the memory of a process together with its page cache, as a container does."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp


@contextmanager
def limited(size_bytes: int) -> Iterator[list[str]]:
    """Make a cgroup below our own. The value is what must precede a command to run it there."""
    own = re.search(r"^\d+:memory:(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    parent = Path(f"/sys/fs/cgroup/memory{own[1]}") if own else None
    if parent is None or not os.access(parent, os.W_OK):
        raise SystemExit(
            "A memory limit needs root, and the memory controller of cgroup v1. "
            "Elsewhere, run the whole benchmark in a container with a limit."
        )
    group = Path(mkdtemp(prefix="bench-", dir=parent))
    try:
        (group / "memory.limit_in_bytes").write_text(str(size_bytes))
        yield ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")]
    finally:
        group.rmdir()


def evict(path: Path) -> None:
    """Drop a file from the page cache. A page stays charged to the cgroup that touched it first."""
    with path.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
