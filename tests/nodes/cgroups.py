"""The cgroups of an enclosure: one in each hierarchy of cgroup v1, or the single one of cgroup v2."""

from __future__ import annotations

import os
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")
ONLY_V2 = (MOUNT / "cgroup.controllers").exists()


def of_process(pid: int) -> list[Path]:
    """Return the cgroups that a process is in."""
    groups = []
    for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        hierarchy = controllers.removeprefix("name=") or ("" if ONLY_V2 else "unified")
        groups.append(MOUNT / hierarchy / path.lstrip("/"))
    return [group for group in groups if group.is_dir()]


def create(name: str) -> list[Path]:
    """Create cgroups below those of this process.

    A cgroup v2 with processes passes no controller on, so there the new cgroup is its sibling.
    """
    groups = []
    for parent in of_process(os.getpid()):
        group = parent.with_name(name) if ONLY_V2 and parent != MOUNT else parent / name
        group.mkdir()
        if group.is_relative_to(MOUNT / "cpuset"):  # which starts without any CPU
            for setting in ("cpuset.cpus", "cpuset.mems"):
                (group / setting).write_text((parent / setting).read_text())
        groups.append(group)
    return groups


def join_command(groups: list[Path]) -> list[str]:
    """Return the words that run the command after them in these cgroups."""
    script = 'while [ "$1" != -- ]; do echo 0 >"$1/cgroup.procs"; shift; done; shift; exec "$@"'
    return ["sh", "-ec", script, "join", *map(str, groups), "--"]


def remove(groups: list[Path]) -> None:
    """Remove cgroups whose processes have ended, with all below them."""
    for group in groups:
        for folder, _, _ in os.walk(group, topdown=False):
            os.rmdir(folder)
