"""A container's process 1 gets no signal that it does not expect, and the kubelet sends SIGTERM only once.

A pod that missed it would stay for its whole grace period of 30 days.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.chart.helm import CHART
from tests.support.missing import missing

ALONE = ("unshare", "--net", "--pid", "--kill-child")


def run_as_process_one(script: str, folder: Path, program: str, then: str) -> int:
    """The script's `program` is replaced by one that sends SIGTERM, and `then` runs this Python code."""
    if subprocess.run(["env", *ALONE, "true"]).returncode:
        missing("root", "namespaces need root, and Debian's package util-linux")
    (folder / program).write_text(f"#!{sys.executable} -B\nimport os, runpy, signal\nos.kill(1, 15)\n{then}")
    (folder / program).chmod(0o755)
    variables = {
        "PATH": f"{folder}:/usr/bin:/bin",
        "ETCD_NAME": "store-0",
        "ETCD_DATA_DIR": str(folder / "data"),
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://127.0.0.1:2380",
        "ETCD_INITIAL_CLUSTER_TOKEN": "token",
        "STEWARD_NAMESPACE": "apps",
        "STEWARD_PROTECTS": "true",
        "STEWARD_MAY_FOUND": "true",
    }
    return subprocess.run([*ALONE, "sh", CHART / "files" / script], env=variables, timeout=60).returncode


def test_a_pod_that_is_deleted_while_python_starts_ends(tmp_path: Path) -> None:
    steward = f"runpy.run_path({str(CHART / 'files/steward')!r})"
    assert run_as_process_one("steward.sh", tmp_path, "python3", steward) == 0


def test_a_pod_that_is_deleted_during_a_restore_ends_without_data(tmp_path: Path) -> None:
    assert run_as_process_one("restore.sh", tmp_path, "etcdutl", "signal.pause()") == 143
    assert not (tmp_path / "data").exists()
