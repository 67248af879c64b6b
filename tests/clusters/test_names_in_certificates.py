"""Peer certificates with DNS names: they carry the domain of `--discovery-srv`, and clients of the peer port
are verified by lookup. Each scene has its own network and name server."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clusters.programs import GO, OURS, executable
from tests.support.missing import missing, need_program

WORLD = Path(__file__).parent / "named_world.py"
SECONDS = 120


def scene(directory: Path, name: str, kinds: list[str]) -> object:
    """What it found."""
    for kind in kinds:
        executable(kind)  # built now, because the namespace has no network
    (directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n")
    (directory / "hosts").write_text("127.0.0.1 localhost\n" if name != "who comes" else "")
    mounts = " && ".join(f"mount --bind {directory / file} /etc/{file}" for file in ("resolv.conf", "hosts"))
    begin = f"{mounts} && ip link set lo up"
    apart = ["unshare", "--net", "--mount", "sh", "-c"]
    need_program("ip", "iproute2")
    if subprocess.run([*apart, begin]).returncode:
        missing("root", "network namespaces need root")
    command = f'{begin} && exec "$@"'
    ran = subprocess.run(
        [*apart, command, "sh", sys.executable, str(WORLD), str(directory), name, *kinds],
        capture_output=True,
        text=True,
        timeout=SECONDS,
    )
    assert ran.returncode == 0, ran.stderr[-4000:]
    return json.loads(ran.stdout)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("kinds", [[OURS] * 3, [OURS, GO, OURS]], ids=["ours", "mixed"])
@pytest.mark.parametrize("made_out_to", ["domain", "hosts"])
def test_srv_discovered_members_are_verified_by_domain_or_with_a_ca_by_host(
    tmp_path: Path, kinds: list[str], made_out_to: str
) -> None:
    names, rejected = scene(tmp_path, made_out_to, kinds)
    assert names == ["m1", "m2", "m3"]
    assert not any(rejected)


@pytest.mark.timeout(900)
def test_a_member_whose_certificate_does_not_bear_the_domain_is_no_member(tmp_path: Path) -> None:
    """Both kinds of member say the same of it, and it hears the same of both."""
    seen, heard = scene(tmp_path, "another name", [OURS, GO, OURS])
    assert heard == ["remote error: tls: bad certificate"]
    why = "certificate is valid for m3.example.test, not example.test"
    assert seen == [f"tls: failed to verify certificate: x509: {why}"]


@pytest.mark.timeout(900)
def test_a_peers_address_must_match_its_certificate(tmp_path: Path) -> None:
    ours, theirs = scene(tmp_path, "who comes", [OURS, GO])
    assert ours == theirs
    refused = {name for name, why in ours.items() if why}
    elsewhere = {"away", "unknown", "wild elsewhere", "neither", "comment in the hosts file"}
    assert refused == elsewhere | {"short address", "hexadecimal address"}
