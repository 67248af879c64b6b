"""The clients of replicas get a linearizable history through faults, and Kubernetes works through one."""

from __future__ import annotations

from pathlib import Path

import pytest

import pyetcd
from tests.clusters.cluster import Cluster, until
from tests.clusters.cluster_load import Load
from tests.clusters.conftest import BUILD_SECONDS, ROUNDS, Start
from tests.clusters.kube_apiserver import ApiServer, Informer
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.clusters.rpc import Client, Tls
from tests.support.certificates import Authority
from tests.support.clusters.faults import cut, freeze, kill, recover, stall
from tests.support.clusters.replicas import add_replica

FEW = 8  # writes
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


class Guarded(Cluster):
    """A cluster whose clients have certificates. Its peers have them too, unless they are `proxied`: the
    proxies must read the requests."""

    def __init__(self, directory: Path, kind: str, proxied: bool) -> None:
        authority = Authority(directory / "authority")
        cert, key = authority.issue("member", ["127.0.0.1"])
        self.tls = Tls(authority.ca, *authority.issue("root", ["127.0.0.1"]))
        flags = {
            "cert_file": cert,
            "key_file": key,
            "trusted_ca_file": self.tls.cacert,
            "client_cert_auth": True,
        }
        if not proxied:
            flags |= {f"peer_{name}": value for name, value in flags.items()}
        short_log = {"snapshot_count": 100, "snapshot_catchup_entries": 10}
        super().__init__(directory, [kind] * 3, proxied=proxied, max_learners=2, **flags, **short_log)

    def _make(self, kind: str) -> Member:
        member = super()._make(kind)
        if self.network is None:
            member.peer_url = member.listen_peer_url = f"https://127.0.0.1:{member.peer_port}"
        url = f"https://127.0.0.1:{member.port}"
        member.flags |= {"listen-client-urls": url, "advertise-client-urls": url}
        member.client.close()
        member.client = Client(f"127.0.0.1:{member.port}", tls=self.tls)
        return member

    def enable_users(self) -> None:
        tls = self.tls
        url = f"https://127.0.0.1:{self.members[0].port}"
        with pyetcd.connect(url, cacert=tls.cacert, cert=tls.cert, key=tls.key) as client:
            client.auth.add_user("root", None)
            client.auth.grant_role("root", "root")
            client.auth.enable()


@pytest.mark.timeout(BUILD_SECONDS + 300 * ROUNDS)
@pytest.mark.parametrize("kind", [GO, OURS])
@pytest.mark.parametrize("proxied", [False, True], ids=["processes fail", "links fail"])
def test_the_history_is_linearizable_with_clients_at_two_replicas(
    tmp_path: Path, kind: str, proxied: bool
) -> None:
    with Guarded(tmp_path, kind, proxied) as cluster:
        cluster.enable_users()
        replicas = [add_replica(cluster), add_replica(cluster)]
        with Load(cluster) as load:
            load.wait_writes()
            for fault in ((cut, stall) if proxied else (kill, freeze)) * ROUNDS:
                for victim in replicas[0], cluster.leader():
                    fault(cluster, victim)
                    cluster.leader(cluster.others(victim))
                    load.wait_writes(FEW)
                    recover(cluster, victim)
                    cluster.leader()
                    load.wait_writes(FEW)
            if cluster.network is not None:
                # The old leader and both replicas are three of five members, and no quorum.
                minority = [cluster.leader(), *replicas]
                majority = cluster.others(*minority)
                names = ([member.name for member in side] for side in (minority, majority))
                cluster.network.between(*names, State.STALLED)
                cluster.leader(majority)
                load.wait_writes(FEW, 60)
                cluster.heal()
                cluster.leader()
            load.wait_writes()
        revision = cluster.same_hashes().hash_revision
        assert len({member.client.hash_kv(revision).hash for member in cluster.members}) == 1
        assert all(replica.client.status().isLearner for replica in replicas)


@pytest.mark.timeout(1200)
def test_kubernetes_works_with_a_replica_as_its_only_endpoint_through_changes_of_leader(
    start: Start, tmp_path: Path
) -> None:
    cluster = start([GO], 3, unsafe_no_fsync=True)
    replica = add_replica(cluster)
    with ApiServer(tmp_path / "apiserver", [replica.client_url]) as server:
        informer, connection = Informer(server, CONFIG_MAPS), server.connect()

        def create(name: str) -> None:
            status, text = connection.ask("POST", CONFIG_MAPS, {"metadata": {"name": name}})
            assert status == 201, text
            assert f'"name":"{name}"' in connection.ask("GET", CONFIG_MAPS)[1]
            until(lambda: name in informer.names, "the event", 60)

        create("before")
        cluster.move_leader(cluster.follower_but(replica))
        create("after-a-transfer")
        cluster.leader().kill()
        cluster.leader()
        create("after-an-election")
        until(lambda: connection.ask("GET", "/readyz")[0] == 200, "a ready API server", 60)
