"""Rules of a member at the very point where they begin to hold."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyetcd._native import Meta
from pyetcd.config.checks import ConfigError, check_start
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.client_requests.token_waits import TokenWaits
from pyetcd.member.peer.activity import connected_since
from pyetcd.member.replication.proposals import SUCCESSION_TICKS, Proposals
from pyetcd.net.urls import parse_urls
from pyetcd.proto import errors
from pyetcd.raft import (
    Config,
    ConfState,
    MemoryStorage,
    Message,
    MessageType,
    Node,
    Snapshot,
    SnapshotMetadata,
)
from pyetcd.store.auth.simple_tokens import SimpleTokens
from pyetcd.store.auth.store import AuthStore
from tests.member.small_cluster import Buckets, member
from tests.support.member.reconfiguration import LEARNER, World
from tests.support.member.rights import AllRights


@pytest.mark.parametrize("setting", ["listen_client_urls", "listen_client_http_urls", "listen_metrics_urls"])
def test_an_https_listener_needs_a_certificate(setting: str) -> None:
    config = replace(ServerConfig(), **{setting: parse_urls(["https://127.0.0.1:2381"])})
    with pytest.raises(ConfigError, match=r"TLS key/cert .* must be provided"):
        check_start(config)
    check_start(replace(config, client_tls=replace(config.client_tls, auto_tls=True)))


def test_a_peer_that_connected_at_the_very_moment_was_not_connected_before_it() -> None:
    connections: Any = SimpleNamespace(active_since={2: 9.0, 3: 10.0}.get)
    assert connected_since(connections, 10.0, 1, [member(id) for id in (1, 2, 3, 4)]) == 2


@pytest.mark.parametrize(("matches", "ready"), [({1: 9, 9: 9}, [9]), ({9: 9}, []), ({1: 9}, [])])
def test_a_learner_is_ready_only_while_raft_knows_it_and_its_leader(
    matches: dict[int, int], ready: list[int]
) -> None:
    world = World(member(1), member(2), LEARNER)
    world.node.matches = matches
    assert world.changing.ready_learners() == ready


def test_a_leader_takes_proposals_for_its_successor_for_so_many_ticks() -> None:
    storage = MemoryStorage()
    storage.apply_snapshot(Snapshot(SnapshotMetadata(1, 1, ConfState((1, 2, 3)))))
    node = Node(Config(id=1, election_ticks=10, heartbeat_ticks=1, storage=storage, random=Random(1)))
    node.campaign()
    for voter in (2, 3):
        node.step(Message(MessageType.MsgVoteResp, to=1, from_=voter, term=node.term))
    node.transfer_leader(2)
    proposals = Proposals(node, AllRights.judge, lambda: False)
    proposals.settle()
    node.step_down()
    for _ in range(SUCCESSION_TICKS):
        assert proposals.takes_forwarded
        proposals.tick()
    assert not proposals.takes_forwarded


@pytest.mark.parametrize(("applied_at", "outcome"), [(1.9, "run"), (2.0, errors.DEADLINE_EXCEEDED)])
def test_a_call_with_a_new_token_goes_on_once_that_is_applied_unless_its_time_is_up(
    applied_at: float, outcome: object
) -> None:
    now, outcomes = SimpleNamespace(index=4, time=0.0), []
    auth = AuthStore(Buckets(), SimpleTokens(float, Random(1), 300.0))
    auth.enabled = True
    identity = Callers(auth, False)
    meta = Meta(peer="", authority="", headers=[("token", "issued-after.4")], timeout_seconds=2.0)
    waits = TokenWaits(identity, lambda: now.index, lambda: now.time, 7.0, lambda run: run(), Mock(), Mock())
    assert waits.defer(meta, lambda: outcomes.append("run"), lambda error: outcomes.append(type(error)))
    waits.applied()
    assert not outcomes
    now.index, now.time = 5, applied_at
    waits.applied()
    assert outcomes == [outcome]


def test_each_call_with_a_new_token_goes_on_once_when_its_own_entry_is_applied() -> None:
    now, resumed = SimpleNamespace(index=4), []
    auth = AuthStore(Buckets(), SimpleTokens(float, Random(1), 300.0))
    auth.enabled = True
    waits = TokenWaits(Callers(auth, False), lambda: now.index, float, 7.0, lambda run: run(), Mock(), Mock())
    for after in (4, 5):
        meta = Meta(peer="", authority="", headers=[("token", f"issued-after.{after}")], timeout_seconds=None)
        assert waits.defer(meta, partial(resumed.append, after), resumed.append)
    for index, so_far in ((5, [4]), (6, [4, 5])):
        now.index = index
        waits.applied()
        assert resumed == so_far
    assert not waits.waiting


def test_a_read_index_ends_the_wait_only_for_the_tokens_that_came_before_it() -> None:
    resumed, reads = [], []
    auth = AuthStore(Buckets(), SimpleTokens(float, Random(1), 300.0))
    auth.enabled = True
    identity, meta = Callers(auth, False), Meta(peer="", authority="", headers=[("token", "issued-after.9")])
    waits = TokenWaits(identity, int, float, 7.0, lambda run: run(), Mock(), lambda *read: reads.append(read))
    for name in ("first", "second", "third"):
        assert waits.defer(meta, partial(resumed.append, name), resumed.append)
    [(current, _)] = reads
    current()
    assert resumed == ["first"]
    [_, (_, failed)] = reads
    failed(errors.LEADER_CHANGED())
    waits.expire(0.1)
    assert resumed == ["first"]
    [_, _, (current, _)] = reads
    current()
    assert (resumed, len(reads)) == (["first", "second", "third"], 3)
