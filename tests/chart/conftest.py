"""The control plane that the proofs share, and a namespace for each."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chart.control_plane import control_plane
from tests.chart.stage import CLAIM, PASSWORD, Site
from tests.clusters.kube_apiserver import ApiServer
from tests.support.missing import missing


@pytest.fixture(scope="session")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ApiServer, Path]]:
    if (
        not all(map(shutil.which, ("unshare", "ip", "curl")))
        or subprocess.run(["unshare", "-nm", "true"]).returncode
    ):
        missing("root", "pods need root, and Debian's packages util-linux, iproute2 and curl")
    with control_plane(tmp_path_factory.mktemp("plane")) as started:
        yield started


@pytest.fixture
def site(plane: tuple[ApiServer, Path], tmp_path: Path) -> Iterator[Site]:
    site = Site(*plane, tmp_path)
    try:
        site.api.create("secrets", "root", stringData={"password": PASSWORD})
        site.api.create("secrets", "archive", stringData={"key": "5a" * 32})
        site.api.create("secrets", "bucket", stringData={"AWS_ACCESS_KEY_ID": "unused"})
        for claim in ("archive", "backups"):
            site.api.create("persistentvolumeclaims", claim, spec=CLAIM)
        yield site
    finally:
        site.kubelet.close()
