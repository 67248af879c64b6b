"""A session of its own shows what the plugins `cluster_stage` and `failures` do with bad tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

BAD_TESTS = """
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

def test_setup(broken):
    pass

def test_server(tmp_path):
    Etcd(tmp_path).close()
    assert 1 == 2

def test_harness(tmp_path):
    with Cluster(tmp_path, [OURS] * 2):
        pass

def test_public(etcd_cluster):
    pass

def test_public_logs(tmp_path):
    with pyetcd.testing.cluster(tmp_path, 1):
        assert 3 == 4
"""


@pytest.fixture(scope="module")
def kept(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("session")
    (folder / "test_bad.py").write_text(BAD_TESTS)
    (folder / "test_import.py").write_text("import absent")
    plugins = ["-p", "tests.support.failures", "-p", "tests.support.cluster_stage"]
    options = ["-n1", "--basetemp=temporary", "-o", "tmp_path_retention_policy=failed"]
    command = [sys.executable, "-m", "pytest", *plugins, *options]
    assert subprocess.run(command, cwd=folder, env=os.environ | {"KEEP_FAILURES": "kept"}).returncode == 1
    return folder / "kept"


def test_unmarked_clusters_fail_and_each_failure_has_one_line_with_its_reason(kept: Path) -> None:
    unmarked = "Failed: a test that starts several members needs @pytest.mark.clusters"
    assert sorted((kept / "tests.txt").read_text().splitlines()) == [
        f"test_bad.py::test_harness: {unmarked}",
        f"test_bad.py::test_public: {unmarked}",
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
