"""Finds the cgroups that may limit this process.

A limit may be set on the process's own group or on any group above it. A container may see its own group at
the root of the hierarchy, under a path that does not exist there, so every level is tried.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path, PurePosixPath


def folders(controller: str, root: Path) -> Iterator[Path]:
    """Yield the groups of cgroup v2, and those of this controller in v1."""
    for line in text(root / "proc/self/cgroup").splitlines():
        controllers, _, group = line.partition(":")[2].partition(":")
        if not controllers or controller in controllers.split(","):
            hierarchy = root / "sys/fs/cgroup" / (controller if controllers else "")
            own = PurePosixPath(group.lstrip("/"))
            yield from (hierarchy / level for level in (own, *own.parents))


def text(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape").strip()
    except OSError:
        return ""
