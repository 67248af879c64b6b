"""Finds the memory limit of this process's cgroup, from which the default memory budget follows."""

from __future__ import annotations

from pathlib import Path

from pyetcd.config import cgroups


def memory_limit_bytes(root: Path = Path("/")) -> int | None:
    """Return the lowest limit of cgroup v1 or v2, or None if there is none or it cannot be read.

    `memory.high` counts, because the kernel slows a process down severely beyond it.
    """
    names = "memory.max", "memory.high", "memory.limit_in_bytes"
    limits = [cgroups.text(group / name) for group in cgroups.folders("memory", root) for name in names]
    return min((int(limit) for limit in limits if limit.isdecimal()), default=None)
