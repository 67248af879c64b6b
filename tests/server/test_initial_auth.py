"""`--initial-auth` in a real process. The simulator's schedules cover clusters and interruptions."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest

import pyetcd
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import tool
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.waiting import HANG_SECONDS


def test_root_may_have_only_a_certificate(tmp_path: Path) -> None:
    authority, metrics = Authority(tmp_path / "authority"), f"http://127.0.0.1:{free_port()}"
    cert, key = authority.issue("member", ["127.0.0.1"])
    port = free_port()
    url = f"https://127.0.0.1:{port}"
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": "true"}
    flags |= {"listen_client_urls": url, "advertise_client_urls": url, "listen_metrics_urls": metrics}

    def connected(name: str) -> pyetcd.Client:
        cert, key = authority.issue(name)
        return pyetcd.connect(url, cacert=authority.ca, cert=cert, key=key)

    with closing(Etcd(tmp_path, initial_auth="true", **flags)):
        with connected("other") as other, pytest.raises(pyetcd.PermissionDenied):
            other.put("key", "value")
        with connected("root") as root:
            assert (root.auth.users(), root.auth.roles()) == (["root"], ["root"])
        for path in ("/livez", "/readyz", "/health"):
            urlopen(metrics + path, timeout=HANG_SECONDS).close()


def test_a_cluster_that_is_restored_from_an_empty_snapshot_is_not_new(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path / "first")) as first, pyetcd.connect(first.client_url) as client:
        client.maintenance.save_snapshot(tmp_path / "saved")
    tool(
        "etcdutl",
        "snapshot",
        "restore",
        tmp_path / "saved",
        "--bump-revision=0",
        f"--data-dir={tmp_path}/data",
    )
    with closing(
        Etcd(tmp_path, initial_auth="true", initial_root_password_file=tmp_path / "none")
    ) as restored:
        assert restored.put(b"key", b"value") == 2
