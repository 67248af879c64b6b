"""Measures what a member's process holds, and judges whether that has levelled off."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import quantiles
from typing import NamedTuple

from tests.clusters.members import Member


class Usage(NamedTuple):
    memory_kib: int  # without the pages of mapped files
    descriptors: int
    threads: int
    disk_kib: int
    files: int
    deleted_files: int


GROWTH_MAX = Usage(memory_kib=3 << 10, descriptors=3, threads=1, disk_kib=8 << 10, files=1, deleted_files=0)
OF_DISK = ("disk_kib", "files", "deleted_files")


def usage_of(member: Member) -> Usage:
    status = (_process(member) / "status").read_text()
    paths = list(member.data.rglob("*"))
    disk_kib = 0
    for path in paths:
        with suppress(FileNotFoundError):
            disk_kib += path.stat().st_blocks // 2
    return Usage(
        memory_kib=sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s*(\d+)", status))),
        descriptors=len(os.listdir(_process(member) / "fd")),
        threads=len(os.listdir(_process(member) / "task")),
        disk_kib=disk_kib,
        files=len(paths),
        deleted_files=len(deleted_files(member)),
    )


def deleted_files(member: Member) -> list[str]:
    """Return the maps and descriptors of files that were deleted from the member's directory."""
    held = (_process(member) / "maps").read_text().splitlines()
    for descriptor in (_process(member) / "fd").iterdir():
        with suppress(FileNotFoundError):
            held.append(os.readlink(descriptor))
    return [each for each in held if member.data.name in each and each.endswith("(deleted)")]


def growing(samples: Sequence[Usage], names: Sequence[str] = Usage._fields) -> list[str]:
    """Describe what has grown from the second third of the samples to the last. The first fills caches.

    Faults and the log's files make the usage rise and fall in large steps. Only a leak raises its low points.
    """
    third = len(samples) // 3
    found = []
    for name in names:
        values = [getattr(sample, name) for sample in samples]
        before, after = _lower_quartile(values[third:-third]), _lower_quartile(values[-third:])
        if after - before > getattr(GROWTH_MAX, name):
            found.append(f"{name} grew from {before:.0f} to {after:.0f}")
    return found


def _lower_quartile(values: Sequence[int]) -> float:
    return quantiles(values)[0]


def _process(member: Member) -> Path:
    assert member.process is not None
    return Path(f"/proc/{member.process.pid}")
