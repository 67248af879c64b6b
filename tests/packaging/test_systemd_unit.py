"""The systemd unit: systemd takes it and calls it hardened, and etcd runs without memory that may be both
written and executed."""

from __future__ import annotations

import ctypes
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.missing import missing, need_program

ROOT = Path(__file__).parents[2]
UNIT = ROOT / "packaging/systemd/etcd.service"
ETCD = Path(sys.executable).parent / "etcd"
EXPOSURE_MAX = 15  # of 100, systemd's own figure; 92 is a unit without any of this
PR_SET_MDWE = 65
# Runs a command with what MemoryDenyWriteExecute= asks of the kernel.
DENYING = f"""
import ctypes, os, sys
assert ctypes.CDLL(None).prctl({PR_SET_MDWE}, 1, 0, 0, 0) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""


@pytest.fixture(autouse=True)
def _systemd() -> None:
    need_program("systemd-analyze", "systemd")


def analyze(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = ["systemd-analyze", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def test_systemd_takes_the_unit(tmp_path: Path) -> None:
    text = UNIT.read_text()
    installed = tmp_path / "etcd.service"
    installed.write_text(text.replace("/usr/local/bin/etcd", str(ETCD)))
    ran = analyze("verify", "--man=no", "--recursive-errors=no", str(installed))
    assert (ran.returncode, ran.stdout, ran.stderr) == (0, "", "")
    installed.write_text(text.replace("Type=notify", "Type=nonsense"))
    assert "nonsense" in analyze("verify", "--man=no", "--recursive-errors=no", str(installed)).stderr


def test_systemd_calls_it_hardened() -> None:
    ran = analyze("security", "--offline=true", f"--threshold={EXPOSURE_MAX}", str(UNIT))
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_etcd_runs_where_memory_is_never_written_and_executed() -> None:
    if ctypes.CDLL(None).prctl(PR_SET_MDWE + 1, 0, 0, 0, 0) < 0:
        missing("kernel", "denying writable code needs Linux 6.3")
    done = subprocess.run(
        [sys.executable, "-c", DENYING, str(ETCD), "--version"],
        capture_output=True,
        text=True,
        timeout=60,
        env=dict(os.environ),
    )
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("folder", ["systemd", "debian"])
def test_a_member_waits_for_its_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, folder: str) -> None:
    text = (ROOT / "packaging" / folder / "etcd.service").read_text()
    [data_dir] = re.findall(r"ETCD_DATA_DIR=(\S+)", text)
    mount = data_dir.strip("/").replace("/", "-") + ".mount"
    (tmp_path / mount).write_text(f"[Mount]\nWhat=tmpfs\nWhere={data_dir}\nType=tmpfs\n")
    unit = tmp_path / "etcd.service"
    unit.write_text(re.sub(r"(?m)^StateDirectory.*", "", text))  # that would imply the dependency too
    monkeypatch.setenv("SYSTEMD_LOG_LEVEL", "debug")
    dump = analyze("verify", "--man=no", str(unit)).stdout
    assert f"Requires: {mount} " in dump
    assert f"After: {mount} " in dump
