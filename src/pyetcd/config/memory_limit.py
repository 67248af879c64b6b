"""Finds the memory limit of this process's cgroup, from which the default memory budget follows.

A limit may be set on the process's own group or on any group above it. A container may see its own group at
the root of the hierarchy, under a path that does not exist there, so every level is tried.
"""

from __future__ import annotations

from pathlib import Path, PurePosixPath


def memory_limit_bytes(root: Path = Path("/")) -> int | None:
    """Return the lowest limit of cgroup v1 or v2, or None if there is none or it cannot be read."""
    limits = []
    for line in _text(root / "proc/self/cgroup").splitlines():
        controllers, _, group = line.partition(":")[2].partition(":")
        if not controllers:
            hierarchy, name = root / "sys/fs/cgroup", "memory.max"
        elif "memory" in controllers.split(","):
            hierarchy, name = root / "sys/fs/cgroup/memory", "memory.limit_in_bytes"
        else:
            continue
        own = PurePosixPath(group.lstrip("/"))
        limits += [_text(hierarchy / level / name).strip() for level in (own, *own.parents)]
    return min((int(limit) for limit in limits if limit.isdecimal()), default=None)


def _text(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape")
    except OSError:
        return ""
