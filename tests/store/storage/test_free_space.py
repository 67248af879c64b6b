"""How many bytes are missing for a defragmentation or a healing."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.store.storage.files import OsFiles, Volume
from pyetcd.store.storage.free_space import FreeSpace, measure

MB = 1_000_000


@pytest.mark.parametrize(
    ("free", "for_defragmentation", "for_healing"),
    [
        (FreeSpace(Volume(1, 292 * MB), Volume(1, 292 * MB)), 0, 0),
        (FreeSpace(Volume(1, 150 * MB), Volume(1, 150 * MB)), 14, 142),
        (FreeSpace(Volume(1, 100 * MB), Volume(2, 0)), 0, 192),
        (FreeSpace(Volume(1, 90 * MB), Volume(2, 900 * MB)), 10, 10),
        (FreeSpace(), 0, 0),
    ],
)
def test_each_volume_must_hold_its_part(free: FreeSpace, for_defragmentation: int, for_healing: int) -> None:
    assert free.missing_for_defragmentation(100 * MB) == for_defragmentation * MB
    assert free.missing_for_healing(100 * MB) == for_healing * MB


def test_a_missing_directory_is_on_the_volume_above_it(tmp_path: Path) -> None:
    volume = measure(OsFiles(), f"{tmp_path}/not/yet", "").data
    assert volume is not None
    assert volume.device == tmp_path.stat().st_dev


def test_a_volume_that_tells_no_size_is_unknown(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("nowhere")
    assert measure(OsFiles(), "/proc", f"{tmp_path}/link") == FreeSpace()
