"""What the doctor and `etcdctl space` say about the limits of a real member, alone and in company."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import pytest

from pyetcd import testing
from pyetcd.explore.metrics import Scrape
from pyetcd.explore.observing.facts import Seen
from pyetcd.explore.observing.observer import Observer
from pyetcd.proto.limits import Kind, Limit
from pyetcd.tools.doctor import Observed, judge
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.support.waiting import until

NEAR = 'the prefix "/a/" uses 90% of its live-bytes limit of 1.0 kB at default'


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testing.Server]:
    flags = {"bcrypt_cost": 4, "prefix_quota": "/f/=1MB"}
    with testing.Server(tmp_path_factory.mktemp("member"), **flags) as running:
        client = running.client()
        for prefix, size in ((b"/a/", 900), (b"/b/", 700)):
            client.put(prefix, bytes(size - len(prefix)))
            limit = Limit(Kind.LIVE_BYTES, prefix, 1000)
            client.put(limit.key, limit.value)
        for user in "root", "ann":
            client.auth.add_user(user, "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
        until(lambda: seen_by(running, "root").metrics.value("pyetcd_limit_use", subject="/b/"), "its use")
        yield running


def seen_by(server: testing.Server, user: str) -> Seen:
    with closing(Observer(server.client(user=user, password="secret", timeout=60))) as observer:
        return observer.watch(0).members[0]


def peer_of(seen: Seen, metrics: str) -> Seen:
    sample = replace(seen.last, metrics=Scrape.parse(f'etcd_server_id{{server_id="2"}} 1\n{metrics}', 0.0))
    return Seen(seen.member._replace(id=2, name="other"), "other:2379", sample, sample)


def said(*members: Seen, stores_limits: bool = False) -> list[tuple[str, ...]]:
    report = judge(Observed(0.0, members, stores_limits=stores_limits))
    return [(one.severity, *one.evidence) for one in report.findings + report.notes if one.check == "limits"]


def test_a_limit_that_is_near_is_a_note_whose_name_only_root_sees(server: testing.Server) -> None:
    assert said(seen_by(server, "root")) == [("note", NEAR)]
    hidden = "a prefix whose name only root sees uses 90% of its live-bytes limit at default"
    assert said(seen_by(server, "ann")) == [("note", hidden)]


def test_space_lists_it_too(server: testing.Server) -> None:
    ctl = Etcdctl(server.client_url, {"ETCDCTL_USER": "root:secret", "ETCDCTL_COMMAND_TIMEOUT": "50s"})
    assert ctl("space").text.endswith(f"\nLIMITS\n{NEAR}\n")
    assert json.loads(ctl("space", "-w", "json").out)["limits"]["near"][0]["subject"] == "/a/"


def test_a_member_that_enforces_no_limits_is_a_warning_once_some_are_stored(server: testing.Server) -> None:
    ours = seen_by(server, "root")
    other, warning = peer_of(ours, ""), ("warning", "other runs Go etcd, or pyetcd before 0.8")
    assert said(ours, other)[0] == warning
    assert (said(other), said(other, stores_limits=True)) == ([], [warning])
    ignoring = peer_of(ours, 'pyetcd_limits_stored{state="ignored"} 2')
    assert said(ignoring) == [("warning", "other ignores 2 keys")]


def test_a_voter_whose_flags_differ_is_a_warning(server: testing.Server) -> None:
    ours = seen_by(server, "root")
    same = 'pyetcd_limits_stored{state="valid"} 2\npyetcd_limits_flag{flag="prefix-quota"} 1e6\n'
    assert said(ours, peer_of(ours, same)) == [("note", NEAR)]
    rate = 'pyetcd_limits_flag{flag="max-requests-per-user"} 50'
    expected = ("warning", "default has none of these", "other has --max-requests-per-user 50")
    assert said(ours, peer_of(ours, same + rate))[0] == expected
    quota = 'pyetcd_limit_max{source="flag",subject="/g/"} 1e6'
    assert said(ours, peer_of(ours, same + quota))[0][2] == 'other has --prefix-quota "/g/"=1000000'
