"""A CA file's certificate counts under any label, as in etcd, but never with OpenSSL's trust attributes."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pyetcd
from pyetcd.client.admin_results import Member
from pyetcd.explore.fetching import Unknown, fetch
from pyetcd.explore.observing.facts import Seen
from pyetcd.net.dialing import Tls
from pyetcd.tools.doctor.handshakes import certificates
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.clusters.programs import GO, OURS
from tests.interop.servers import Etcd
from tests.server.proxy.running import proxy
from tests.support.certificates import Authority
from tests.support.clusters.secured import Secured
from tests.support.missing import need_program
from tests.support.waiting import HANG_SECONDS

CAUSE = "no certificate without OpenSSL's trust attributes was found"


class SecureEtcd(Etcd):
    @property
    def client_url(self) -> str:
        return f"https://127.0.0.1:{self.port}"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with own.pem and own.key, and their authority in several forms."""
    need_program("openssl", "openssl")
    folder = tmp_path_factory.mktemp("labels")
    authority, other = Authority(folder), Authority(folder / "other", "other")
    authority.issue("", ["127.0.0.1"], file="own")  # the proxy refuses a common name
    convert = ["openssl", "x509", "-in", authority.ca, "-trustout"]
    rejected = subprocess.check_output([*convert, "-addreject", "serverAuth", "-addreject", "clientAuth"])
    skipped = rejected + other.key_pem()
    for name, content in {
        "trusted": subprocess.check_output(convert),
        "any-label": authority.ca.read_bytes().replace(b"CERTIFICATE", b"OUR ROOT"),
        "plain-among-skipped": skipped + authority.ca.read_bytes(),
        "rejected": rejected,
        "rejected-beside-another": skipped + other.ca.read_bytes(),
    }.items():
        (folder / name).write_bytes(content)
    return folder


def member_flags(files: Path, ca: str, prefix: str = "") -> dict[str, Path]:
    names = {"cert_file": "own.pem", "key_file": "own.key", "trusted_ca_file": ca}
    return {prefix + flag: files / name for flag, name in names.items()}


def client_options(files: Path, ca: str) -> dict[str, Path]:
    return {"cacert": files / ca, "cert": files / "own.pem", "key": files / "own.key"}


def client_flags(files: Path, ca: str) -> list[str]:
    return [f"--{name}={path}" for name, path in client_options(files, ca).items()]


def client_tls(files: Path, ca: str) -> Tls:
    return Tls(*(path.read_bytes() for path in client_options(files, ca).values()), skip_verify=False)


@pytest.fixture(scope="module")
def url(files: Path) -> Iterator[str]:
    with closing(SecureEtcd(files, **member_flags(files, "trusted"))) as member:
        yield member.client_url


@pytest.mark.parametrize("ca", ["trusted", "any-label", "plain-among-skipped"])
def test_the_client_the_metrics_and_the_doctor_find_the_authority(files: Path, url: str, ca: str) -> None:
    with pyetcd.connect(url, timeout=HANG_SECONDS, **client_options(files, ca)) as client:
        assert client.get("absent") is None
    tls = client_tls(files, ca)
    assert 'expiry_timestamp_seconds{of="trusted-ca-file"}' in fetch(f"{url}/metrics", tls, HANG_SECONDS)
    found, _ = certificates([Seen(Member(1, "a", [], [url], False))], tls, HANG_SECONDS)
    assert [each.subject for each in found if each.place == "trusted by this client"] == ["CN=authority"]


def test_etcdctl_and_the_proxy_find_it(files: Path, url: str, tmp_path: Path) -> None:
    flags = client_flags(files, "trusted")
    assert Etcdctl(url)(*flags, "put", "k", "v").text == "OK\n"
    with proxy("grpc-proxy", tmp_path, f"--endpoints={url}", *flags) as running:
        assert Etcdctl(running.address)("get", "k").text == "k\nv\n"


def test_peers_of_both_kinds_find_it(files: Path, tmp_path: Path) -> None:
    with Secured(tmp_path, [OURS, GO], **member_flags(files, "any-label", "peer_")) as cluster:
        cluster.members[0].client.put(b"k", b"v")
        assert cluster.members[1].client.get(b"k") == b"v"


def test_a_rejected_authority_is_not_trusted(files: Path, url: str, tmp_path: Path) -> None:
    ca = "rejected-beside-another"
    with pytest.raises(Unknown, match="CERTIFICATE_VERIFY_FAILED"):
        fetch(f"{url}/version", client_tls(files, ca), HANG_SECONDS)
    with Etcdctl(url).open(*client_flags(files, ca), "get", "k") as etcdctl:
        assert b"unknown authority" in etcdctl.communicate(timeout=HANG_SECONDS)[1]
    with closing(SecureEtcd(tmp_path, **member_flags(files, ca))) as member, pytest.raises(Unknown):
        fetch(f"{member.client_url}/version", client_tls(files, "ca.pem"), HANG_SECONDS)


def test_a_file_with_only_such_authorities_is_refused_with_the_cause(
    files: Path, url: str, tmp_path: Path
) -> None:
    with pytest.raises(AssertionError, match=f"{CAUSE} in {files / 'rejected'}"):
        SecureEtcd(tmp_path, **member_flags(files, "rejected")).close()
    with pytest.raises(ValueError, match=CAUSE):
        pyetcd.connect(url, **client_options(files, "rejected"))
    assert CAUSE.encode() in Etcdctl(url)(*client_flags(files, "rejected"), "get", "k").err
    with pytest.raises(Unknown, match="trust attributes"):
        fetch(f"{url}/version", client_tls(files, "rejected"), HANG_SECONDS)
