"""The doctor, `top`, `member replace` and `archive base` through a tunnel and a round-robin balancer."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import pyetcd
from pyetcd.cli.etcdctl.extensions.replace import _note_for, _write
from pyetcd.client.txn import get, when
from pyetcd.explore.observing import observer
from pyetcd.explore.observing.facts import Observed
from pyetcd.tools.doctor import Report, examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.from_afar import hidden_cluster, route_to
from tests.clusters.programs import GO, OURS
from tests.server.archive.archive_tools import SECONDS, archived, tool
from tests.support.ports import free_port

pytestmark = pytest.mark.timeout(1000)  # Go etcd may have to be built first


def etcdctl(endpoint: str, words: str, code: int = 0) -> str:
    flags = f"--endpoints={endpoint}", "--command-timeout=60s", "--dial-timeout=60s"
    return tool("etcdctl", *flags, *words.split(), code=code)


def report_at(endpoint: str) -> Report:
    with pyetcd.connect(endpoint, timeout=SECONDS) as client:
        return examine(client, seconds=0)


def observed_at(endpoint: str) -> Observed:
    with pyetcd.connect(endpoint, timeout=SECONDS) as client, closing(observer.Observer(client)) as watching:
        return watching.watch(0)


@pytest.fixture(scope="module")
def idle(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Each member has served another number of reads."""
    with hidden_cluster(tmp_path_factory.mktemp("idle")) as cluster:
        for number, member in enumerate(cluster.members):
            with pyetcd.connect(member.client_url, timeout=SECONDS) as client:
                client.txn(when().then(*[get("k")] * (1 + 50 * number)))
        yield cluster


@pytest.fixture(params=[1, 3], ids=["tunnel", "balancer"])
def endpoint(idle: Cluster, request: pytest.FixtureRequest) -> Iterator[str]:
    with route_to(*idle.members[: request.param]) as url:
        yield url


def test_the_doctor_finds_no_problem_and_says_what_it_could_not_see(endpoint: str) -> None:
    verdict = report_at(endpoint).verdict
    assert verdict.startswith("No problem found. m")
    assert verdict.endswith(" were seen only through their peers. The hashes were not compared.")


def test_top_shows_no_traffic_and_no_outage(endpoint: str) -> None:
    shown = etcdctl(endpoint, "top --once --cluster --interval=100ms")
    assert "  0.0 puts/s  0.0 reads/s\nhealthy: " in shown
    assert shown.count("up, but out of reach from here") == 2


def test_no_running_member_is_replaced(endpoint: str) -> None:
    assert "m3 is running" in etcdctl(endpoint, "member replace m3 --dry-run --ignore-unknown", code=1)


def test_the_metrics_of_another_member_give_no_rate_but_tell_who_runs(
    idle: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(observer, "_REFETCHES_MAX", 0)
    with route_to(*idle.members) as url:
        observed = observed_at(url)
    assert {(seen.reads_per_second, observed.presence(seen)) for seen in observed.members} == {(None, "up")}


def test_a_member_that_its_peers_miss_is_down(tmp_path: Path) -> None:
    with hidden_cluster(tmp_path) as cluster:
        cluster.move_leader(cluster.members[0])
        cluster.members[2].kill()
        for count in 1, 3:
            with route_to(*cluster.members[:count]) as url:
                until(lambda: report_at(url).state == "critical", "m3 is missed")
                assert "member replace m3" in report_at(url).findings[0].cure[-1]
                assert "2/5 Remove" in etcdctl(url, "member replace m3 --dry-run")


def test_nothing_is_changed_or_prescribed_for_a_member_in_an_unknown_state(tmp_path: Path) -> None:
    with hidden_cluster(tmp_path, separate_http=True) as cluster, route_to(cluster.members[0]) as url:
        cluster.move_leader(cluster.members[1])
        report = report_at(url)
        assert [each.summary for each in report.findings] == ["The quorum's margin is unknown."]
        assert "The state of m3 is unknown." in report.verdict
        for words in "m3", "m9 --peer-urls http://127.0.0.1:1":
            said = etcdctl(url, f"member replace {words} --dry-run", code=1)
            assert "nothing was changed, because the state of m3 is unknown" in said
            assert said.endswith("pass --ignore-unknown\n")
        assert "2/5 Remove" in etcdctl(url, "member replace m3 --dry-run --ignore-unknown")
        assert "m2 is running" in etcdctl(url, "member replace m2 --dry-run --ignore-unknown", code=1)


def test_a_second_run_promotes_the_new_member_though_it_cannot_see_it(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    cluster = start([GO], 1, unsafe_no_fsync=True, listen_client_http_urls=f"http://127.0.0.1:{free_port()}")
    voter, new = cluster.members[0], cluster.announce(GO, learner=True)
    for flag in "advertise-client-urls", "listen-client-http-urls":
        new.flags[flag] = f"http://127.0.0.1:{free_port()}"
    cluster.join(new)
    _write(_note_for(voter.client.status().header.cluster_id, "m2"), [new.peer_url], stays_learner=False)
    said = etcdctl(voter.client_url, "member replace m2 --ignore-unknown")
    assert "Removed" not in said
    assert "m2 is a voter again" in said


def test_answers_from_behind_a_balancer_are_not_taken_for_one_members(start: Start, tmp_path: Path) -> None:
    cluster = start([OURS], 2, archive=tmp_path / "archive", archive_interval="1s", unsafe_no_fsync=True)
    for member in cluster.members:
        archived(member.client_url)
    with route_to(*cluster.members) as url:
        assert observed_at(url).serving_endpoints == [member.client_url for member in cluster.members]
        assert "Archived a base" in etcdctl(url, "archive base")
