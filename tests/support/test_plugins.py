"""A session of its own shows what the plugins `failures` and `budget` say of bad tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

BAD_TESTS = """
import time
import pyetcd.testing
import pytest
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS
from tests.interop.servers import Etcd

@pytest.fixture
def broken(tmp_path):
    with Cluster(tmp_path, [OURS]):
        pass
    raise ValueError("two\\nlines")

def test_passing(tmp_path):
    (tmp_path / "passing.log").touch()

def test_working():
    began = time.process_time()
    while time.process_time() < began + 0.3:
        pass

def test_sleeping():
    time.sleep(0.3)

def test_setup(broken):
    pass

def test_server(tmp_path):
    Etcd(tmp_path).close()
    assert 1 == 2

def test_public_logs(tmp_path):
    with pyetcd.testing.cluster(tmp_path, 1):
        assert 3 == 4
"""


@pytest.fixture(scope="module")
def kept(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("session")
    (folder / "test_bad.py").write_text(BAD_TESTS)
    (folder / "test_import.py").write_text("import absent")
    plugins = ["-p", "tests.support.failures", "-p", "tests.support.budget"]
    options = ["-n1", "--costs=costs.txt", "--basetemp=temporary", "-o", "tmp_path_retention_policy=failed"]
    command = [sys.executable, "-m", "pytest", *plugins, *options]
    assert subprocess.run(command, cwd=folder, env=os.environ | {"KEEP_FAILURES": "kept"}).returncode == 1
    return folder / "kept"


def test_each_failure_has_one_line_with_its_reason(kept: Path) -> None:
    assert sorted((kept / "tests.txt").read_text().splitlines()) == [
        "test_bad.py::test_public_logs: assert 3 == 4",
        "test_bad.py::test_server: assert 1 == 2",
        "test_bad.py::test_setup: ValueError: two lines",
        "test_import.py: E ModuleNotFoundError: No module named 'absent'",
    ]


def test_only_the_logs_of_failed_tests_are_kept(kept: Path) -> None:
    of_server, of_public, of_member = sorted(kept.rglob("*.log"))
    assert of_member == kept / "test_bad/test_setup0/m1.log"
    for log in of_server, of_public, of_member:
        assert "ready to serve client requests" in log.read_text()


def test_the_costs_tell_working_from_waiting(kept: Path) -> None:
    rows = [line.split() for line in kept.with_name("costs.txt").read_text().splitlines()]
    costs = {row[-1].removeprefix("test_bad.py::"): (float(row[0]), float(row[4])) for row in rows}
    assert costs["test_working"][0] > 0.25
    assert costs["test_sleeping"][1] > 0.2
