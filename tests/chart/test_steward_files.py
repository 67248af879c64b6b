"""What the steward does to the files of a member that has been removed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.chart.helm import CHART


@pytest.mark.parametrize("log", ["data/member/wal", "log"])
def test_every_removed_members_files_are_kept_on_their_volumes(tmp_path: Path, log: str) -> None:
    variables = {
        "ETCD_NAME": "store-1",
        "ETCD_DATA_DIR": str(tmp_path / "data"),
        "ETCD_WAL_DIR": str(tmp_path / log),
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": "",
        "STEWARD_NAMESPACE": "apps",
    }
    files = [tmp_path / "data/member/snap/db", tmp_path / log / "0.wal"]
    for member in ("first", "second"):
        for file in files:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(member)
        command = [sys.executable, "-Bc", "import starting; starting._move_aside()"]
        subprocess.run(command, cwd=CHART / "files/steward", env=variables, check=True)
        assert not any(file.exists() for file in files)
    kept = [file.read_text() for file in tmp_path.rglob("*") if file.is_file()]
    assert sorted(kept) == ["first", "first", "second", "second"]
    assert {each.name for each in tmp_path.iterdir()} <= {"data", "log"}, "either may be a mount point"
