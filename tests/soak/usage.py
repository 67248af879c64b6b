"""Measures what a member's process holds, and judges whether that has levelled off."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.clusters.members import Member


class Usage(NamedTuple):
    memory_kib: int  # without the pages of mapped files
    descriptors: int
    disk_kib: int
    deleted_files: int


GROWTH_MAX = Usage(memory_kib=3 << 10, descriptors=3, disk_kib=8 << 10, deleted_files=0)


def usage_of(member: Member) -> Usage:
    status = (_process(member) / "status").read_text()
    disk_kib = 0
    for path in member.data.rglob("*"):
        with suppress(FileNotFoundError):
            disk_kib += path.stat().st_blocks // 2
    return Usage(
        memory_kib=sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s*(\d+)", status))),
        descriptors=len(os.listdir(_process(member) / "fd")),
        disk_kib=disk_kib,
        deleted_files=len(deleted_files(member)),
    )


def deleted_files(member: Member) -> list[str]:
    """Return the maps and descriptors of files that were deleted from the member's directory."""
    held = (_process(member) / "maps").read_text().splitlines()
    for descriptor in (_process(member) / "fd").iterdir():
        with suppress(FileNotFoundError):
            held.append(os.readlink(descriptor))
    return [each for each in held if member.data.name in each and each.endswith("(deleted)")]


def growing(samples: Sequence[Usage]) -> list[str]:
    """Describe what has grown from the second third of the samples to the last. The first fills caches."""
    third = len(samples) // 3
    found = []
    for name, growth_max in GROWTH_MAX._asdict().items():
        values = [getattr(sample, name) for sample in samples]
        before, after = median(values[third:-third]), median(values[-third:])
        if after - before > growth_max:
            found.append(f"{name} grew from {before:.0f} to {after:.0f}")
    return found


def _process(member: Member) -> Path:
    assert member.process is not None
    return Path(f"/proc/{member.process.pid}")
