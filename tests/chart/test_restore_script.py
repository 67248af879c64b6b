"""The chart's restore raises the revision, unless the values say otherwise."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.chart.helm import CHART

SNAPSHOT = "/mnt/restore/a.db"


@pytest.mark.parametrize(
    ("given", "added"),
    [
        (SNAPSHOT, " --bump-revision=1000000000 --mark-compacted"),
        (f"{SNAPSHOT} --skip-hash-check", " --bump-revision=1000000000 --mark-compacted"),
        (f"{SNAPSHOT} --bump-revision=0", ""),
        (f"{SNAPSHOT} --mark-compacted --bump-revision 5", ""),
        ("s3://backups/store --to-time=latest", ""),  # etcdutl chooses the amount
    ],
)
def test_a_snapshot_s_revision_is_raised_by_default(tmp_path: Path, given: str, added: str) -> None:
    (tmp_path / "etcdutl").write_text('#!/bin/sh\necho "$@"\nexit 1\n')
    (tmp_path / "etcdutl").chmod(0o755)
    names = "ETCD_NAME", "ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_INITIAL_CLUSTER_TOKEN"
    variables = {"PATH": f"{tmp_path}:/usr/bin:/bin", "ETCD_DATA_DIR": f"{tmp_path}/data"}
    command = ["sh", CHART / "files/restore.sh", *given.split()]
    ran = subprocess.run(command, env=variables | dict.fromkeys(names, "x"), capture_output=True, text=True)
    assert ran.stdout.startswith(f"snapshot restore {given}{added} --data-dir=")
