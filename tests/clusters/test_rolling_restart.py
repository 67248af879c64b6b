"""Members are restarted one after the other, as for an upgrade, under a Kubernetes API server: none of its
clients notices. With CLUSTERS=go this is a test of real etcd."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import until
from tests.clusters.conftest import ROUNDS, Start
from tests.clusters.kube_apiserver import ApiServer, Creator
from tests.support.conda_programs import conda_program

CREATORS = 10
CREATED = 200  # objects, before the next restart
START_SECONDS = 120.0  # where others compute as well


@pytest.mark.timeout(1200)
def test_no_request_fails_while_members_restart(mixture: str, start: Start, tmp_path: Path) -> None:
    conda_program("kube-apiserver")
    cluster = start(mixture, 3)
    with ApiServer(tmp_path / "apiserver", [member.client_url for member in cluster.members]) as server:
        creators = [Creator(server, f"c{number}") for number in range(CREATORS)]

        def go_on() -> None:
            wanted = sum(creator.created for creator in creators) + CREATED

            def went_on() -> bool:
                assert [creator.refused for creator in creators if creator.refused] == []
                return sum(creator.created for creator in creators) >= wanted

            until(went_on, "more objects", 60)

        go_on()
        for _ in range(ROUNDS):
            for member in cluster.members:
                member.stop()
                cluster.begin_restart(member)
                member.wait_ready(START_SECONDS)
                go_on()
        for creator in creators:
            creator.stop()
        assert [creator.refused for creator in creators if creator.refused] == []
