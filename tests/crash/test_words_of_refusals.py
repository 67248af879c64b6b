"""A start that is refused for the member's own data says what is wrong, where, and what to do about it, under
a heading that names it."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.crash.crash_member import Crashable
from tests.crash.crash_seed import Seed, edit


def last_segment(data: Path) -> Path:
    return max((data / "member/wal").glob("*.wal"))


def damage_log(data: Path) -> Path:
    """One byte of the last thing written."""
    path = last_segment(data)
    content = bytearray(path.read_bytes())
    content[len(content.rstrip(b"\0")) - 60] ^= 1
    path.write_bytes(content)
    return path


def damage_database(data: Path) -> Path:
    path = data / "member/snap/db"
    content = bytearray(path.read_bytes())
    content[content.index(b"01000 01000")] ^= 1
    path.write_bytes(content)
    return path


def empty_log(data: Path) -> Path:
    path = data / "member/wal"
    shutil.rmtree(path)
    return path


def hide_log(data: Path) -> Path:
    """A directory where a segment should be."""
    path = last_segment(data)
    path.unlink()
    path.mkdir()
    return path


def newer_storage(data: Path) -> Path:
    edit(data, b"meta", b"storageVersion", b"3.9.0")
    return data / "member/snap/db"


@pytest.mark.parametrize(
    ("change", "heading", "has_remedy"),
    [
        (damage_log, "failed to read WAL, cannot be repaired", True),
        (damage_database, "failed to open database", True),
        (empty_log, "the data directory cannot be used", False),
        (hide_log, "the data directory cannot be used", False),
        (newer_storage, "the data directory cannot be used", False),
    ],
)
def test_the_last_line_names_what_is_wrong(
    change: Callable[[Path], Path], heading: str, has_remedy: bool, member: Crashable, seed: Seed
) -> None:
    seed.place(member.data)
    path = change(member.data)
    last = member.refuses(str(path)).last_word
    assert last["msg"] == heading
    assert ("remove this one from the cluster" in str(last.get("remedy"))) == has_remedy


def test_a_log_that_another_process_holds(member: Crashable, seed: Seed) -> None:
    seed.place(member.data)
    held = os.open(last_segment(member.data), os.O_RDWR)
    os.lockf(held, os.F_LOCK, 0)
    last = member.refused().last_word
    os.close(held)
    assert last["msg"] == "failed to open WAL"
    assert "file already locked" in str(last["error"])
