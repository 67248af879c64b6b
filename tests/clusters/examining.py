"""Runs the doctor and `etcdctl` against a test's cluster."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import pyetcd
from pyetcd.tools.doctor import Finding, Report, examine
from tests.clusters.cluster import Cluster

BIN = Path(sys.executable).parent
FOUND_SECONDS = 60.0


def report_on(cluster: Cluster, user: str | None = None) -> Report:
    """Examine the cluster through one endpoint."""
    with pyetcd.connect(cluster.answering[0].client_url, user=user) as client:
        return examine(client, seconds=0.1)


def found(cluster: Cluster, *checks: str, user: str | None = None) -> dict[str, Finding]:
    """Wait until these checks find a problem. Return the problems and the notes by check.

    Any other problem fails at once, except that a new shadow may still have to catch up.
    """
    deadline = time.monotonic() + FOUND_SECONDS
    while True:
        report = report_on(cluster, user)
        fired = {each.check for each in report.findings}
        assert fired <= {*checks, "trial"}, report
        if fired == set(checks):
            return {each.check: each for each in (*report.notes, *report.findings)}
        assert time.monotonic() < deadline, report


def environment(cluster: Cluster) -> dict[str, str]:
    return {
        "PATH": f"{BIN}:{os.environ['PATH']}",
        "HOME": str(cluster.directory),
        "ETCDCTL_ENDPOINTS": ",".join(member.client_url for member in cluster.members),
        "ETCDCTL_COMMAND_TIMEOUT": "20s",
    }


def shell(cluster: Cluster, *lines: str) -> subprocess.CompletedProcess[str]:
    """Run commands, such as a cure, until one fails."""
    command = ["bash", "-ec", "\n".join(lines)]
    return subprocess.run(command, env=environment(cluster), capture_output=True, text=True, timeout=120)
