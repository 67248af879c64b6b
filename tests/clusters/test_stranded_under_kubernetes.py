"""A Kubernetes API server with three endpoints works on beside a stranded member."""

from __future__ import annotations

from itertools import product
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import hang_disk, preload
from tests.clusters.kube_apiserver import ApiServer, Informer
from tests.clusters.programs import OURS

PATH = "/api/v1/namespaces/default/"
# Each kind has an etcd client of its own, whose watch is at any of the members.
KINDS = ("configmaps", "secrets", "serviceaccounts", "endpoints", "limitranges", "resourcequotas")
NAMES = ("a", "b", "c")


@pytest.mark.timeout(1200)
def test_requests_and_watches_go_on_while_a_disk_hangs(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, [OURS] * 3, unsafe_no_fsync=True)
    victim, leader, _ = cluster.members
    preload(victim, "hanging_syncs")
    victim.flags["feature-gates"] = "ApplyAheadOfDisk=false"  # or a hang would not strand it so soon
    with cluster, ApiServer(tmp_path / "apiserver", [each.client_url for each in cluster.members]) as server:
        cluster.move_leader(leader)
        informers = [Informer(server, PATH + kind) for kind in KINDS]
        hang_disk(victim)
        leader.client.put(b"key", b"value")
        assert victim.output.wait("this member is stranded: its log waits for the disk")
        connection = server.connect()
        for kind, name in product(KINDS, NAMES):
            status, text = connection.ask("POST", PATH + kind, {"metadata": {"name": name}})
            assert status == 201, text
            status, text = connection.ask("GET", f"{PATH}{kind}/{name}")
            assert status == 200, text
        until(lambda: all(each.names.issuperset(NAMES) for each in informers), "the events", 60)
