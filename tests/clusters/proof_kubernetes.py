"""Members fail under an API server of Kubernetes 1.38, which streams its lists and gets from its cache.

Requests may fail only as docs/operations/failures.md allows. CLUSTERS=go shows how real etcd fares.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import preload
from tests.clusters.conftest import Start
from tests.clusters.current_apiserver import SECONDS, Controller, CurrentApiServer, Objects, path_of
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.clusters.proxies import State

KINDS = ("ants", "bees", "cats", "dogs", "elks", "foxes")  # so many that some watch is at each member
FILLINGS = "apiserver_watch_cache_initializations_total"
CACHED_READS = "apiserver_watch_cache_consistent_read_total"


class Scene:
    def __init__(self, controllers: Sequence[Controller], runs: Sequence[Future[None]]) -> None:
        self.controllers = controllers
        self._runs = runs

    def begin(self, phase: str) -> None:
        for controller in self.controllers:
            controller.phase = phase

    def go_on(self, rounds: int = 10) -> None:
        """Wait until each controller has made so many further rounds."""
        wanted = {each: each.rounds + rounds for each in self.controllers}

        def went_on() -> bool:
            for run in self._runs:
                if run.done():
                    run.result()
            return all(each.rounds >= enough for each, enough in wanted.items())

        until(went_on, "further rounds", SECONDS)

    def failures(self) -> list[tuple[str, str]]:
        return [failure for each in self.controllers for failure in each.failures]


@contextmanager
def under_load(directory: Path, members: Sequence[Member], *, may_refill: bool = False) -> Iterator[Scene]:
    """Check that no read is stale, that watches show all objects, and that no cache is filled again.

    `may_refill` is for a member that loses its leader. It ends Kubernetes' watches, as etcd does.
    """
    ending = threading.Event()
    with CurrentApiServer(directory / "apiserver", [each.client_url for each in members]) as server:
        server.define(KINDS)
        fillings = server.count(FILLINGS)
        controllers = [Controller(server, kind, old_revision=1) for kind in KINDS]
        with ThreadPoolExecutor(len(KINDS)) as threads:
            scene = Scene(controllers, [threads.submit(each.run, ending) for each in controllers])
            try:
                scene.go_on()
                yield scene
                scene.go_on()
            finally:
                ending.set()
        until(lambda: all(each.created <= each.informer.names for each in controllers), "events", SECONDS)
        assert fillings >= len(KINDS)
        assert may_refill or server.count(FILLINGS) == fillings


def test_lists_are_streamed_and_consistent_gets_come_from_the_cache(
    mixture: str, start: Start, tmp_path: Path
) -> None:
    urls = [each.client_url for each in start(mixture, 3).members]
    with CurrentApiServer(tmp_path / "first", urls) as server:
        server.define(["ants", "bees"])
        revisions = [Objects(server, "ants").create(name)["resourceVersion"] for name in "abc"]
    with CurrentApiServer(tmp_path / "second", urls) as server:
        ants, bees = Objects(server, "ants"), Objects(server, "bees")
        until(lambda: server.connect().ask("GET", path_of("ants"))[0] == 200, "the cache", SECONDS)
        streams = server.count("etcd_requests_total", 'resource="ants"', 'operation="listStream"')
        assert ants.names(f"?resourceVersionMatch=Exact&resourceVersion={revisions[1]}") == {"a", "b"}
        assert (
            server.count("etcd_requests_total", 'resource="ants"', 'operation="listStream"')
            == streams + 1
            == 2
        )
        reads = server.count(CACHED_READS, 'resource="ants"', 'fallback="false"')
        bees.create("a")  # only a progress notification tells the ants' cache about this revision
        assert ants.get("c")["resourceVersion"] == revisions[2]
        assert server.count(CACHED_READS, 'resource="ants"', 'fallback="false"') == reads + 1


def test_no_request_fails_while_members_restart(mixture: str, start: Start, tmp_path: Path) -> None:
    cluster = start(mixture, 3)
    with under_load(tmp_path, cluster.members) as scene:
        for member in cluster.members:
            member.stop()
            cluster.begin_restart(member)
            member.wait_ready(SECONDS)
            scene.go_on()
    assert scene.failures() == []


def test_a_killed_leader_fails_only_the_requests_that_it_had(
    mixture: str, start: Start, tmp_path: Path
) -> None:
    cluster = start(mixture, 3)
    with under_load(tmp_path, cluster.members) as scene:
        cluster.leader().kill()
    for controller in scene.controllers:  # each has one request under way
        assert len(controller.failures) <= 1
    assert all("Unavailable" in text for _, text in scene.failures()), scene.failures()


@pytest.mark.parametrize("leads", [False, True], ids=["a follower", "the leader"])
def test_no_request_fails_once_a_cut_off_member_is_stranded(
    mixture: str, start: Start, tmp_path: Path, leads: bool
) -> None:
    cluster = start(mixture, 3, proxied=True)
    with under_load(tmp_path, cluster.members, may_refill=True) as scene:
        victim = cluster.leader() if leads else cluster.follower()
        scene.begin("the first seconds")
        cluster.isolate(victim, State.STALLED)
        victim.output.wait("this member is stranded")
        scene.begin("stranded")
        scene.go_on(20)
        cluster.heal()
    assert [failure for failure in scene.failures() if failure[0] == "stranded"] == []


@pytest.mark.parametrize(("syncs", "mark"), [("slow_syncs", "slow"), ("hanging_syncs", "hang")])
def test_a_slow_disk_at_the_only_endpoint_fails_no_request(tmp_path: Path, syncs: str, mark: str) -> None:
    cluster = Cluster(tmp_path, [OURS] * 3)
    slow, leader, _ = cluster.members
    preload(slow, syncs)
    with cluster, under_load(tmp_path, [slow]) as scene:
        cluster.move_leader(leader)
        (tmp_path / f"{mark}-{slow.process.pid}").touch()
    assert scene.failures() == []
