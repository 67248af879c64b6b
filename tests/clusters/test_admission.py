"""With authentication on, only root or a peer certificate lets the autopilot add a member."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import pyetcd
from tests.chart.helm import CHART
from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.support.certificates import Authority
from tests.support.clusters.autopilot import SECONDS
from tests.support.clusters.secured import Secured

REFUSAL = "root must run etcdctl member add"
STEWARD = """
import growing, pathlib, root, sys
password, cluster = sys.argv[1:]
root.PASSWORD = pathlib.Path(password)
growing.step(cluster)
"""

pytestmark = pytest.mark.timeout(900)


@contextmanager
def with_users(cluster: Cluster) -> Iterator[pyetcd.Client]:
    """Start the cluster, store a secret, enable authentication, and yield root's client."""
    with cluster:
        url = cluster.members[0].client_url
        with pyetcd.connect(url, timeout=SECONDS) as client:
            client.put("secret", "only for root")
            client.auth.add_user("root", "password")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        with pyetcd.connect(url, user="root", password="password", timeout=SECONDS) as root:
            yield root


def newcomer(cluster: Cluster) -> Member:
    """Start a member that nobody has added."""
    member = cluster._make(OURS)
    cluster.members.append(member)
    member.begin(cluster.initial(), "existing")
    return member


def voters(root: pyetcd.Client) -> dict[str, int]:
    return {each.name: each.id for each in root.cluster.members() if not each.is_learner}


@pytest.mark.parametrize("kind", [Cluster, Secured], ids=["without TLS", "with generated certificates"])
def test_a_newcomer_without_a_certificate_waits_for_root(tmp_path: Path, kind: type[Cluster]) -> None:
    cluster = kind(tmp_path, [OURS], autopilot=True, bcrypt_cost=4, peer_auto_tls=kind is Secured)
    with with_users(cluster) as root:
        member = newcomer(cluster)
        assert member.output.wait(REFUSAL, SECONDS)
        assert len(root.cluster.members()) == 1
        assert not (member.data / "member").exists()
        root.cluster.add(member.peer_url, learner=True)
        until(lambda: member.name in voters(root), "its promotion", SECONDS)


def test_a_peer_certificate_vouches_for_a_newcomer(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    cert, key = authority.issue("member", ["127.0.0.1"])
    tls = {"peer_cert_file": cert, "peer_key_file": key, "peer_trusted_ca_file": authority.ca}
    cluster = Secured(tmp_path, [OURS], autopilot=True, bcrypt_cost=4, **tls)
    with with_users(cluster) as root:
        member = newcomer(cluster)
        until(lambda: member.name in voters(root), "its promotion", SECONDS)


def test_a_listed_member_is_healed_without_root_or_a_certificate(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, [OURS] * 3, autopilot=True, bcrypt_cost=4)
    with with_users(cluster) as root:
        member = cluster.members[2]
        old_id = voters(root)[member.name]
        member.stop()
        shutil.rmtree(member.data)
        cluster.begin_restart(member)
        until(lambda: voters(root).get(member.name, old_id) != old_id, "a new voter", SECONDS)


def test_the_chart_s_steward_adds_its_member_once_that_waits(tmp_path: Path) -> None:
    def run_steward(member: Member) -> str:
        variables = {
            "ETCD_NAME": member.name,
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": member.peer_url,
            "STEWARD_ENDPOINT": cluster.members[0].client_url,  # pods would differ by their names
            "STEWARD_NAMESPACE": "apps",
        }
        command = [sys.executable, "-Bc", STEWARD, tmp_path / "password", cluster.initial()]
        folder = CHART / "files/steward"
        return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True).stderr

    (tmp_path / "password").write_text("password")
    cluster = Cluster(tmp_path, [OURS], autopilot=True, bcrypt_cost=4)
    with with_users(cluster) as root:
        member = newcomer(cluster)
        assert member.output.wait(REFUSAL, SECONDS)
        member.kill()
        assert run_steward(member) == ""
        assert len(root.cluster.members()) == 1

        member.begin(cluster.initial(), "existing")
        assert member.output.wait(REFUSAL, SECONDS)
        assert f"added the member {member.name}" in run_steward(member)
        until(lambda: member.name in voters(root), "its promotion", SECONDS)
        assert run_steward(member) == ""
