"""Keep-alive streams in isolation: the order of responses, blocking, and how streams end."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.state import min_ttl_seconds
from pyetcd.member.client_requests.leader import Leader
from pyetcd.member.leasing.leader_leases import LeaderLeases
from pyetcd.member.leasing.leases import CHECKPOINT, REVOKE, Leases, RaftView
from pyetcd.member.leasing.renewals import Renewals
from pyetcd.proto import errors
from pyetcd.proto.errors import INTERNAL, OK, RESOURCE_EXHAUSTED, UNAVAILABLE, EtcdError
from pyetcd.proto.rpc_pb2 import (
    LeaseCheckpointRequest,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseRevokeRequest,
)
from pyetcd.proto.splice import ResponseHeaders
from pyetcd.raft import Compacted, Entry
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.services.keep_alive import BACKLOG_BYTES, OVERRUN, SLICE, KeepAlive, KeepAlives
from pyetcd.server.api.services.watch import MALFORMED
from pyetcd.store.lease.lessor import Lessor
from pyetcd.store.mvcc.answer import Answer
from tests.member import small_cluster, virtual_time
from tests.support.clock import Clock

CALL = 5
TTL = 10


def no_entries(index: int) -> list[Entry]:
    raise Compacted


class Backend:
    commits = 0

    def commit_soon(self) -> None: ...

    def scan(self, *arguments: object) -> list[tuple[bytes, bytes]]:
        return []

    def put(self, *arguments: object) -> None: ...

    def delete(self, *arguments: object) -> None: ...


@dataclass
class Proposal:
    kind: int
    request: Message
    done: Callable[[Any, Answer | None, Exception | None], None]
    token: Any


class Line:
    """One open stream of a member whose log is a list."""

    def __init__(self, features: str = "") -> None:
        self.loop = Clock()
        self.committed_index = self.applied_index = 9
        self.proposals: list[Proposal] = []
        self.refuses = False
        self.sent: list[LeaseKeepAliveResponse] = []
        self.end: tuple[int, str] | None = None
        self.backlog = 0
        self.revision = 3
        self.capacity = 1 << 20
        config = replace(ServerConfig(), features=FeatureGates().with_text(features))
        lessor = Lessor(
            Backend(),
            self.loop.time,
            lambda keys: None,
            min_ttl=min_ttl_seconds(config),
            checkpoints=config.feature("LeaseCheckpoint"),
            persists_checkpoints=lambda: True,
            background=lambda job: list(job),
        )
        self.leases = Leases(
            config,
            lessor,
            Backend(),
            self,
            self.loop,
            propose=self.propose,
            flush_soon=lambda: None,
            background=lambda job: list(job),
            raft=RaftView(lambda: self.committed_index, no_entries, lambda: 0.0, lambda: False),
            has_alarm=lambda: False,
        )
        lessor.on_deadline = self.leases.revoker.wake_up.at
        lessor.on_checkpoint = self.leases.checkpointer.wake_up.at
        member = SimpleNamespace(
            leases=self.leases,
            leader_leases=self,
            is_certain=True,
            when_current=lambda run, fail: run(),
            config=config,
            store=self,
            header=lambda revision: ResponseHeaders(1, 2).encode(revision, 4),
            leader=1,
            is_learner=False,
            auth=SimpleNamespace(enabled=False),
        )
        self.member = member
        member.renewals = Renewals(self.leases, member, lambda *callbacks: member.when_current(*callbacks))
        self.admission = LeaderAdmission(member)
        self.shared = KeepAlives(self, self.loop, self.loop.time, self.loop.call_later)
        self.stream = self.open(CALL, self)

    def open(self, call: int, outbox: Any, headers: Sequence[tuple[str, str]] = ()) -> KeepAlive:
        meta = Meta(peer="", authority="", headers=headers)
        self.shared.open[call] = KeepAlive(self.member, outbox, self.shared, self.admission, call, meta)
        return self.shared.open[call]

    def renew(self, lease_id: int, again: Any, answered: Any, fail: Any, may_wait: Any) -> None:
        """As `member.leasing.leader_leases` where this member is about to know by itself."""
        self.leases.when_primary(again, fail)

    def propose(
        self, term: int, kind: int, payload: bytes, request: Message, done: Any, token: Any, /
    ) -> None:
        if self.refuses:
            raise errors.TOO_MANY_REQUESTS
        self.proposals.append(Proposal(kind, request, done, token))

    def send_many(self, messages: Sequence[tuple[int, bytes]]) -> list[int]:
        assert self.end is None, "nothing is sent behind the end"
        for call, body in messages:
            assert call == CALL
            self.sent.append(LeaseKeepAliveResponse.FromString(body))
        return [self.backlog] * len(messages)

    def finish(self, call: int, code: int, message: str) -> None:
        assert self.end is None, "a stream ends once"
        self.end = code, message

    def ask(self, *leases: int) -> None:
        for lease in leases:
            self.stream.on_message(LeaseKeepAliveRequest(ID=lease).SerializeToString())

    def grant(self, *leases: int, ttl: int = TTL) -> None:
        for lease in leases:
            self.leases.lessor.grant(lease, ttl)

    def apply(self) -> None:
        """Apply what is proposed."""
        proposals, self.proposals = self.proposals, []
        for each in proposals:
            if isinstance(each.request, LeaseRevokeRequest):
                self.revision += 1
                self.leases.lessor.revoke(each.request.ID)
            else:
                assert isinstance(each.request, LeaseCheckpointRequest)
                for note in each.request.checkpoints:
                    self.leases.lessor.checkpoint(note.ID, note.remaining_TTL)
            each.done(each.token, Answer(self.revision, ()), None)
        self.loop.settle()

    def catch_up(self) -> None:
        """Apply what was committed."""
        self.applied_index = self.committed_index
        self.leases.applied()
        self.loop.settle()

    @property
    def answers(self) -> list[tuple[int, int]]:
        self.loop.settle()
        return [(each.ID, each.TTL) for each in self.sent]


def primary(features: str = "") -> Line:
    line = Line(features)
    line.leases.promote(1)
    return line


def test_each_lease_is_renewed_and_answered_with_its_ttl_and_a_header() -> None:
    line = primary()
    line.grant(1, 2)
    line.loop.advance(TTL - 1)
    line.ask(2, 1, 2)
    assert line.answers == [(2, TTL), (1, TTL), (2, TTL)]
    header = line.sent[0].header
    assert (header.cluster_id, header.member_id, header.revision, header.raft_term) == (1, 2, 3, 4)
    assert not line.proposals, "a renewal is no entry in the log"
    line.loop.advance(TTL - 1)
    assert not line.proposals


GO_CLIENT = [("user-agent", "grpc-go/1.80.0"), ("client-api-version", "3.7")]


def behind_an_expired_lease(headers: Sequence[tuple[str, str]]) -> Line:
    """Renew lease 2 behind lease 1, whose revocation the leader does not get applied."""
    line = primary()
    line.stream = line.open(CALL, line, headers)
    line.grant(1, ttl=2)
    line.grant(2)
    line.loop.advance(2.5)
    line.ask(1, 2)
    return line


@pytest.mark.parametrize("headers", [GO_CLIENT, [("user-agent", "grpc-java-netty/1.76.0")]])
def test_a_renewal_that_waits_long_holds_up_no_answer_to_a_client_that_matches_by_id(
    headers: Sequence[tuple[str, str]],
) -> None:
    line = behind_an_expired_lease(headers)
    assert line.answers == []
    for count in (1, 2, 3):
        line.loop.advance(0.5)
        assert line.answers == [(2, TTL)] * count
        line.ask(2)
    line.apply()
    assert line.answers[3:] == [(1, 0), (2, TTL)]
    line.loop.advance(1)
    assert (len(line.answers), line.shared.unanswered, line.shared.under_way) == (5, 0, 0)


def test_other_clients_get_their_answers_in_order_however_long_one_waits() -> None:
    line = behind_an_expired_lease(GO_CLIENT[:1])
    line.loop.advance(3)
    assert line.answers == []
    line.apply()
    assert line.answers == [(1, 0), (2, TTL)]


def test_an_answer_that_is_late_to_overtake_has_a_whole_ttl() -> None:
    line = behind_an_expired_lease(GO_CLIENT)
    line.stream.is_full = True
    line.loop.advance(3)
    line.stream.on_writable()
    line.loop.advance(0.75)
    assert line.answers == [(2, TTL)]
    lessor = line.leases.lessor
    assert lessor.remaining_seconds(lessor.lookup(2)) >= TTL - 0.75


def go_client_at_a_follower() -> tuple[Line, list[Callable[[int], None]]]:
    """Return a line, and for each renewal that it forwards the callback that takes the leader's TTL."""
    line, forwarded = Line(), []
    line.member.leader_leases = SimpleNamespace(
        capacity=line.capacity, renew=lambda lease, again, answered, *_: forwarded.append(answered)
    )
    line.stream = line.open(CALL, line, GO_CLIENT)
    return line, forwarded


def test_the_end_of_a_lease_does_not_pass_an_earlier_renewal_of_that_lease() -> None:
    line, forwarded = go_client_at_a_follower()
    line.ask(1, 1, 2)
    forwarded[1](0)
    forwarded[2](0)
    line.loop.advance(0.4)
    assert line.answers == [(2, 0)]
    forwarded[0](TTL)  # from before the revocation
    assert line.answers == [(2, 0), (1, TTL), (1, 0)]


@pytest.mark.parametrize("ahead", [(), (2,)], ids=["in order", "out of order"])
@pytest.mark.parametrize("ttl", [TTL, 0], ids=["granted again", "still gone"])
def test_the_end_of_a_lease_that_was_held_up_is_asked_for_again(ahead: tuple[int, ...], ttl: int) -> None:
    line, forwarded = go_client_at_a_follower()
    line.ask(*ahead, 1, 1)
    forwarded.pop()(0)
    line.loop.advance(3)
    forwarded.pop()(TTL)  # from before the revocation
    line.loop.advance(0.3)
    assert line.answers == [(1, TTL)]
    line.loop.advance(3)  # however long the repetition takes, its answer is fresh
    forwarded.pop()(ttl)
    line.loop.advance(0.3)
    assert (line.answers, len(forwarded)) == ([(1, TTL), (1, ttl)], len(ahead))


def test_a_confirmation_passes_an_earlier_renewal_of_its_lease() -> None:
    line, forwarded = go_client_at_a_follower()
    line.ask(1, 1)
    forwarded[1](TTL)
    line.loop.advance(0.5)
    assert line.answers == [(1, TTL)]


def test_an_answer_passes_waiting_renewals_that_end_one_by_one() -> None:
    line, forwarded = go_client_at_a_follower()
    line.ask(*range(100, 130), 1)
    forwarded[-1](TTL)
    for answered in forwarded[:5]:
        answered(0)
        line.loop.advance(0.1)
    assert (1, TTL) in line.answers


def test_an_error_passes_a_waiting_renewal_so_that_the_client_opens_another_stream() -> None:
    line = behind_an_expired_lease(GO_CLIENT)
    line.member.auth.enabled = True
    line.member.identity = Mock(caller=Mock(side_effect=errors.INVALID_AUTH_TOKEN))
    line.ask(2)
    line.loop.advance(0.5)
    assert line.answers == [(2, TTL)]
    assert line.end == (errors.INVALID_AUTH_TOKEN.code, errors.INVALID_AUTH_TOKEN.message)
    line.apply()
    assert (line.answers, line.shared.unanswered, line.shared.under_way) == ([(2, TTL)], 0, 0)


def test_an_unknown_lease_has_a_ttl_of_0() -> None:
    line = primary()
    line.ask(7, 0)
    assert line.answers == [(7, 0), (0, 0)]


def test_answers_leave_in_one_call_at_the_end_of_the_turn() -> None:
    line = primary()
    line.grant(1)
    line.ask(1, 1, 1)
    assert not line.sent
    assert len(line.loop.soon) == 1
    assert len(line.answers) == 3


def test_a_lease_that_is_not_there_yet_is_waited_for_as_long_as_the_log_is_behind() -> None:
    line = primary()
    line.committed_index += 1
    line.ask(1, 2)
    line.grant(2)
    assert line.answers == [], "those behind wait too"
    line.grant(1)
    line.catch_up()
    assert line.answers == [(1, TTL), (2, TTL)]


def test_a_log_that_stays_behind_ends_the_stream() -> None:
    line = primary()
    line.committed_index += 1
    line.ask(1)
    line.leases.tick(line.loop.now + ServerConfig().request_timeout_seconds - 0.1)
    assert line.end is None
    line.leases.tick(line.loop.now + ServerConfig().request_timeout_seconds)
    assert line.end == (UNAVAILABLE, errors.TIMEOUT.message)
    line.catch_up()
    assert line.answers == []


@pytest.mark.parametrize("is_fast", ["true", "false"])
def test_a_renewal_waits_for_entries_that_may_revoke_its_lease(is_fast: str) -> None:
    line = primary(f"FastLeaseKeepAlive={is_fast}")
    line.grant(1)
    line.ask(1)
    assert line.answers == [(1, TTL)]
    line.committed_index += 1
    line.ask(1)
    assert line.answers == [(1, TTL)]
    line.catch_up()
    assert line.answers == [(1, TTL), (1, TTL)]


def test_a_lease_that_has_run_out_is_answered_when_its_revocation_is_applied() -> None:
    line = primary()
    line.grant(1)
    line.grant(2, ttl=100)
    line.loop.now += TTL  # its timer has not gone off yet
    line.ask(1, 2)
    assert line.answers == []
    assert [each.kind for each in line.proposals] == [REVOKE], "it is revoked at once, out of turn"
    line.apply()
    assert line.answers == [(1, 0), (2, 100)]


def uncertain_at_the_last_second(*leases: int) -> tuple[Line, list[tuple[Any, Any]]]:
    """Return a line whose leases end in a second, and the callbacks of the reads that it will wait for."""
    line, reads = primary(), []
    line.grant(*leases)
    line.loop.advance(TTL - 1)
    line.member.is_certain, line.member.when_current = False, lambda *callbacks: reads.append(callbacks)
    return line, reads


def test_no_lease_ends_while_a_renewal_that_came_in_time_waits() -> None:
    line, reads = uncertain_at_the_last_second(1, 2, 3)
    line.ask(1, 2)
    line.loop.advance(3)
    lessor = line.leases.lessor
    assert (line.proposals, lessor.remaining_seconds(cast(Any, lessor.lookup(3)))) == ([], 0)
    line.member.is_certain = True
    for run, _ in reads:
        run()
    assert line.answers == [(1, TTL), (2, TTL)]
    for seconds, proposed in ((2.75, []), (0.25, [LeaseRevokeRequest(ID=3)])):  # as long as it has waited
        line.loop.advance(seconds)
        line.leases.tick(line.loop.now)
        line.loop.advance(0)
        assert [each.request for each in line.proposals] == proposed


@pytest.mark.parametrize(("waited", "held"), [(0.25, 0), (5, ServerConfig().request_timeout_seconds - 5)])
def test_no_hold_outlasts_a_short_wait_or_the_request_timeout(waited: float, held: float) -> None:
    line, reads = uncertain_at_the_last_second(1)
    line.ask(1)
    line.loop.advance(waited)
    reads.pop()[0]()
    if held:
        assert line.leases.hold_count == 1
        line.leases.tick(line.loop.now + held)
    assert (line.answers, line.leases.hold_count) == ([(1, TTL)], 0)


def test_a_renewal_that_came_too_late_saves_no_lease_by_waiting() -> None:
    line, reads = uncertain_at_the_last_second(1)
    line.loop.now += 1
    line.ask(1)
    reads.pop()[0]()
    line.member.is_certain = True
    line.apply()
    reads.pop()[0]()
    assert line.answers == [(1, 0)]


@pytest.mark.parametrize("end", ["failure", "cancellation", "silence"])
def test_however_the_wait_of_a_renewal_ends_its_lease_lives_and_the_others_end(end: str) -> None:
    line, reads = uncertain_at_the_last_second(1, 2)
    line.ask(1)
    line.loop.advance(3)
    run, fail = reads.pop()
    if end == "failure":
        fail(errors.TIMEOUT())
    elif end == "cancellation":
        line.stream.on_cancel()
        run()
    else:
        line.leases.tick(line.loop.now + ServerConfig().request_timeout_seconds - 3)
    line.leases.tick(line.loop.now + 3)  # as long as it has waited
    line.loop.advance(0)
    assert [each.request.ID for each in line.proposals] == [2]
    line.loop.advance(TTL - 3.5)
    assert [each.request.ID for each in line.proposals] == [2]
    line.loop.advance(1)
    assert [each.request.ID for each in line.proposals] == [2, 1], "its TTL counts from the renewal's arrival"


@pytest.mark.parametrize(("is_permitted", "revoked"), [(True, []), (False, [2])])
def test_a_renewal_counts_although_the_one_before_it_fails(is_permitted: bool, revoked: list[int]) -> None:
    line, reads = uncertain_at_the_last_second(1, 2)
    line.ask(1)
    line.member.auth.enabled = not is_permitted
    line.member.identity = SimpleNamespace(caller=lambda meta: None)
    line.ask(2)
    assert line.end is None, "a refusal waits for its turn"
    for _, fail in reads:
        fail(errors.TIMEOUT())
    line.loop.advance(3)
    assert [each.request.ID for each in line.proposals] == revoked


def test_a_renewal_without_permission_saves_no_lease_by_waiting() -> None:
    line, reads = uncertain_at_the_last_second(1)
    line.member.auth.enabled, line.member.identity = True, SimpleNamespace(caller=lambda meta: None)
    line.ask(1)
    line.loop.advance(1.5)
    assert line.end == (errors.USER_EMPTY.code, errors.USER_EMPTY.message)
    assert (reads, [each.kind for each in line.proposals]) == ([], [REVOKE])


def test_a_lease_that_nobody_renews_ends_while_one_renewal_after_another_waits() -> None:
    line, _ = uncertain_at_the_last_second(1, 2)
    for _ in range(int(ServerConfig().request_timeout_seconds) + 2):
        line.member.renewals.renew(1, Mock(may_renew=lambda lease_id: True))
        line.loop.advance(1)
        line.leases.tick(line.loop.now)
    line.loop.advance(0)
    assert [each.request.ID for each in line.proposals] == [2]


def test_a_renewal_that_waits_for_the_log_goes_to_the_next_leader() -> None:
    line = primary()
    line.grant(1)
    line.committed_index += 1
    line.ask(1)
    line.member.leader_leases = SimpleNamespace(renew=lambda lease, again, answered, *_: answered(3))
    line.leases.demote()
    assert line.answers == [(1, 3)]
    line.leases.tick(line.loop.now + ServerConfig().request_timeout_seconds)
    assert (line.answers, line.end) == ([(1, 3)], None), "the end of its wait no longer concerns it"


def test_a_renewal_that_has_outlasted_its_hold_goes_to_the_next_leader() -> None:
    line, reads = uncertain_at_the_last_second(1)
    line.committed_index += 1
    line.ask(1)
    line.loop.advance(1)
    reads.pop()[0]()  # from now on it waits for the log
    line.leases.tick(line.loop.now + ServerConfig().request_timeout_seconds - 0.5)
    line.member.leader_leases = SimpleNamespace(renew=lambda lease, again, answered, *_: answered(3))
    line.leases.demote()
    assert (line.answers, line.end, line.shared.under_way) == ([(1, 3)], None, 0)


def test_a_lease_does_not_end_while_its_renewal_waits_for_the_log() -> None:
    line = primary()
    line.grant(1)
    line.loop.advance(TTL - 0.1)
    line.committed_index += 1
    line.ask(1)
    line.loop.advance(0.8)
    line.catch_up()
    assert (line.answers, line.proposals) == ([(1, TTL)], [])


def test_the_wait_for_a_revocation_that_is_never_applied_ends() -> None:
    line, told = primary(), []
    line.grant(1)
    line.loop.now += TTL
    line.ask(1)
    line.loop.now += ServerConfig().request_timeout_seconds - 1
    line.leases.when_ended(1, lambda: told.append("ended"), told.append)
    line.leases.tick(line.loop.now)
    assert line.end is None
    line.leases.tick(line.loop.now + 1)
    assert line.end == (UNAVAILABLE, "etcdserver: request timed out")
    line.apply()
    assert (line.answers, told) == ([], ["ended"]), "a later request has its own deadline"


def test_a_later_empty_entry_of_the_term_revives_no_lease_whose_revocation_is_in_the_log() -> None:
    line = primary()
    line.grant(1)
    line.loop.now += TTL
    line.leases.revoker.hurry(1)
    line.leases.promote(1)
    line.ask(1)
    assert line.answers == []
    line.apply()
    assert line.answers == [(1, 0)]


def test_a_lease_that_has_run_out_is_asked_for_again_where_the_leader_has_changed() -> None:
    line = primary()
    line.grant(1)
    line.loop.now += TTL
    line.ask(1)
    line.leases.demote()
    assert line.answers == []
    line.leases.promote(1)
    assert line.answers == [(1, TTL)]


def test_a_renewal_waits_for_a_leader_and_ends_the_stream_when_there_is_none() -> None:
    line = Line()
    line.grant(1)
    line.ask(1, 1)
    assert line.answers == []
    line.leases.promote(1)
    assert line.answers == [(1, TTL), (1, TTL)]
    line.leases.demote()
    line.ask(1)
    line.leases.tick(line.loop.now + 60)
    assert line.end == (UNAVAILABLE, "etcdserver: no leader")


def test_a_checkpoint_is_taken_back_before_a_renewal_is_answered() -> None:
    line = primary("LeaseCheckpoint=true")
    line.grant(1, ttl=1000)
    line.leases.lessor.checkpoint(1, 400)
    line.ask(1, 2)
    assert line.answers == []
    assert [each.kind for each in line.proposals] == [CHECKPOINT]
    line.apply()
    assert line.answers == [(1, 1000), (2, 0)]
    lease = line.leases.lessor.lookup(1)
    assert lease is not None
    assert line.leases.lessor.remaining_seconds(lease) == 1000


def test_a_renewal_fails_when_its_checkpoint_cannot_be_taken_back() -> None:
    line = primary("LeaseCheckpoint=true")
    line.grant(1, ttl=1000)
    line.leases.lessor.checkpoint(1, 400)
    line.refuses = True
    line.ask(1)
    assert line.answers == []
    assert line.end is not None


def test_a_stream_whose_client_has_closed_its_side_ends_when_all_is_answered() -> None:
    line = primary()
    line.grant(1)
    line.grant(2, ttl=100)
    line.ask(2)
    line.loop.now += TTL
    line.ask(1, 2)
    line.stream.on_half_close()
    assert line.end is None
    line.apply()
    assert line.answers == [(2, 100), (1, 0), (2, 100)]
    assert line.end == (OK, "")
    idle = primary()
    idle.stream.on_half_close()
    assert idle.end == (OK, "")


def test_answers_of_the_turn_come_before_the_end() -> None:
    line = primary()
    line.ask(1)
    line.stream.on_half_close()
    assert line.answers == [(1, 0)]
    assert line.end == (OK, "")


def test_a_malformed_message_ends_the_stream_behind_what_was_asked_before() -> None:
    line = primary()
    line.grant(1)
    line.loop.now += TTL
    line.ask(1)
    line.stream.on_message(b"\xff")
    line.ask(2)
    line.stream.on_half_close()
    assert line.end is None
    line.apply()
    assert line.answers == [(1, 0)]
    assert line.end == (INTERNAL, MALFORMED)


def test_a_client_that_does_not_read_gets_nothing_renewed_until_it_does() -> None:
    line = primary()
    line.grant(1)
    line.backlog = BACKLOG_BYTES + 1
    line.ask(1)
    assert line.answers == [(1, TTL)]
    line.ask(1, 1)
    assert line.answers == [(1, TTL)]
    line.backlog = 0
    line.stream.on_writable()
    assert line.answers == [(1, TTL)] * 3


def test_a_client_that_asks_and_never_reads_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyetcd.server.api.services.keep_alive.UNANSWERED_MAX", 100)
    line = primary()
    line.backlog = BACKLOG_BYTES + 1
    line.ask(1)
    line.loop.settle()
    line.ask(*range(100))
    assert line.end is None
    line.ask(1)
    assert line.end == (RESOURCE_EXHAUSTED, OVERRUN)
    line.ask(1)
    line.stream.on_writable()
    assert (line.answers, line.shared.unanswered) == ([(1, 0)], 0)


def following() -> tuple[Line, list[Any]]:
    """Return a line at a follower, and the renewals that it forwards."""
    line, forwarded = Line(), []

    def renew(lease: int, again: Any, answered: Any, fail: Any, may_wait: Any) -> None:
        forwarded.append(SimpleNamespace(lease=lease, answered=answered, fail=fail, may_wait=may_wait))

    line.member.leader_leases = SimpleNamespace(renew=renew, capacity=1 << 20)
    return line, forwarded


def flood(stream: KeepAlive, count: int) -> None:
    for _ in range(count):
        stream.on_message(LeaseKeepAliveRequest(ID=9).SerializeToString())


def test_a_follower_forwards_each_renewal_at_once_and_answers_in_order() -> None:
    line, forwarded = following()
    line.ask(1, 2, 3, 4)
    first, second, third, fourth = forwarded
    fourth.answered(40)
    third.fail(errors.TIMEOUT())
    second.fail(errors.LEASE_NOT_FOUND())
    assert (line.answers, line.end) == ([], None)
    first.answered(10)
    assert (line.answers, line.end) == ([(1, 10), (2, 0)], (UNAVAILABLE, errors.TIMEOUT.message))
    assert (line.shared.unanswered, line.shared.under_way) == (0, 0)


def test_a_renewal_whose_answer_was_held_up_is_repeated_first() -> None:
    """Its client would otherwise count the TTL from seconds after the leader began to."""
    line, forwarded = following()
    line.ask(1, 2, 3, 4)
    for renewal, ttl in zip(forwarded[1:], (TTL, 0, TTL), strict=True):
        renewal.answered(ttl)
    line.loop.advance(3)
    forwarded[0].answered(0)
    assert (line.answers, [each.lease for each in forwarded[4:]]) == ([(1, 0)], [2, 4])
    forwarded[4].answered(TTL)
    forwarded[5].fail(errors.LEASE_NOT_FOUND())
    assert line.answers == [(1, 0), (2, TTL), (3, 0), (4, 0)]


def test_neither_an_error_nor_a_fresh_ttl_of_0_is_repeated() -> None:
    line, forwarded = following()
    line.ask(1, 2, 3, 4)
    forwarded[1].answered(TTL)
    forwarded[3].fail(errors.TIMEOUT())
    line.loop.advance(3)
    forwarded[2].answered(0)
    forwarded[0].answered(0)
    assert [each.lease for each in forwarded[4:]] == [2]
    forwarded[4].answered(TTL)
    assert (line.answers, line.end) == ([(1, 0), (2, TTL), (3, 0)], (UNAVAILABLE, errors.TIMEOUT.message))


def test_a_long_queue_is_answered_in_slices() -> None:
    line, forwarded = following()
    line.ask(*range(1, 3 * SLICE))
    for renewal in reversed(forwarded):
        renewal.answered(TTL)
    line.stream.on_half_close()
    line.shared.flush()
    assert (len(line.sent), line.end) == (SLICE, None)
    assert (line.answers, line.end) == ([(lease, TTL) for lease in range(1, 3 * SLICE)], (OK, ""))


def test_a_stream_leaves_room_for_the_renewals_of_others_even_when_it_is_gone() -> None:
    line, forwarded = following()
    line.member.leader_leases.capacity = 8
    greedy = line.open(CALL + 1, Mock())
    flood(greedy, 100)
    greedy.on_cancel()
    line.ask(1, 2, 3)
    assert [each.lease for each in forwarded] == [9, 9, 9, 9, 1, 2]
    forwarded[5].answered(TTL)
    assert forwarded[-1].lease == 3
    for renewal in forwarded[:4]:
        renewal.answered(TTL)
    assert line.shared.under_way == 2


def test_renewals_that_wait_for_the_disk_leave_room_for_the_others_however_many_they_are() -> None:
    line, expired = primary(), range(100, 120)
    line.capacity, line.stream = 16, line.open(CALL, line, GO_CLIENT)
    line.grant(*expired, ttl=2)
    line.grant(1)
    line.loop.advance(2.5)
    for count in (1, 2, 3):
        line.ask(*expired, 1)
        line.loop.advance(0.5)
        assert (line.answers, line.shared.under_way, line.leases.hold_count) == ([(1, TTL)] * count, 4, 4)
    line.apply()
    assert sorted(line.answers[3:]) == [(lease, 0) for lease in expired for _ in range(3)]
    assert (line.shared.unanswered, line.shared.under_way) == (0, 0)


def test_a_renewal_that_is_put_off_counts_from_its_arrival_and_is_answered_in_its_turn() -> None:
    line = primary()
    line.capacity = 4
    line.grant(1, 2, 3)
    line.loop.advance(TTL - 1)
    line.committed_index += 1
    line.ask(1, 2, 3)
    lessor = line.leases.lessor
    assert (line.shared.under_way, lessor.remaining_seconds(lessor.lookup(3))) == (1, TTL)
    lessor.revoke(2)
    line.catch_up()
    assert line.answers == [(1, TTL), (2, 0), (3, TTL)]


def test_a_stream_gets_its_answers_while_others_fill_the_room_to_wait() -> None:
    line, forwarded = following()
    line.member.leader_leases.capacity = 16
    flood(line.open(CALL + 1, Mock()), 4)
    line.ask(1, 2, 3)
    assert [each.may_wait() for each in forwarded[4:6]] == [True, False]
    forwarded[4].answered(0)
    assert forwarded[7].may_wait()
    forwarded[7].answered(0)
    assert (line.answers, line.shared.under_way) == ([(1, 0), (2, 0)], 5)


def test_a_renewal_that_was_put_off_does_not_begin_while_its_client_does_not_read() -> None:
    line, forwarded = following()
    line.member.leader_leases.capacity = 4
    line.ask(1, 2)
    assert [each.may_wait() for each in forwarded] == [True, False]
    line.stream.is_full = True
    forwarded[0].answered(0)
    assert len(forwarded) == 2
    line.stream.on_writable()
    assert [each.lease for each in forwarded[2:]] == [2]


@pytest.mark.parametrize("bursts", [1, 2], ids=["not known yet", "known"])
def test_renewals_that_wait_at_a_go_leader_hold_up_no_other_stream(bursts: int) -> None:
    """It answers for an expired lease only when that is revoked, which it does at a limited rate."""

    async def renew(url: object, lease: int, seconds: float) -> int:
        await asyncio.sleep(1.5 if lease == 9 else 0.05)
        return TTL

    async def scenario() -> None:
        line, node = Line(), SimpleNamespace(lead=2, term=1, is_leader=False)
        cluster = small_cluster.membership(small_cluster.member(1), small_cluster.member(2))
        calls = SimpleNamespace(renew=renew, renew_many=AsyncMock(return_value=None))
        leader = Leader(cluster, node, ServerConfig().request_timeout_seconds, lambda url: 0)
        line.member.leader_leases = LeaderLeases(
            line.leases, node, leader, calls, asyncio.create_task, 2.0, 2.0
        )
        for _ in range(bursts):
            await asyncio.sleep(10)
            flood(line.open(CALL + 1, Mock()), 100)
        await asyncio.sleep(0.1)
        line.ask(1)
        await asyncio.sleep(0.1)
        assert line.stream.unanswered == 0
        await asyncio.sleep(10)

    virtual_time.run(scenario())


@pytest.mark.parametrize(("connections", "at_once"), [(0, 300), (200, 200)])
def test_each_stream_has_a_renewal_under_way_at_a_go_leader_while_descriptors_last(
    connections: int, at_once: int
) -> None:
    asked: list[int] = []

    async def renew(url: object, lease: int, seconds: float) -> int:
        asked.append(lease)
        await asyncio.sleep(0.5)
        return TTL

    async def scenario() -> None:
        line, node = Line(), SimpleNamespace(lead=2, term=1, is_leader=False)
        cluster = small_cluster.membership(small_cluster.member(1), small_cluster.member(2))
        calls = SimpleNamespace(renew=renew, renew_many=AsyncMock(return_value=None))
        leader = Leader(cluster, node, ServerConfig().request_timeout_seconds, lambda url: 0)
        line.member.leader_leases = LeaderLeases(
            line.leases, node, leader, calls, asyncio.create_task, 2.0, 2.0, connections
        )
        streams = [line.open(CALL + number, line) for number in range(1, 301)]
        for is_known in (False, True):  # that the leader takes no batches
            asked.clear()
            for stream in streams:
                flood(stream, 1)
            await asyncio.sleep(0.1)
            assert len(asked) == at_once if is_known else len(asked) >= at_once
            await asyncio.sleep(1.0)
            assert line.shared.unanswered == 0

    virtual_time.run(scenario())


def test_only_the_longest_queues_are_closed_when_too_many_requests_wait(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyetcd.server.api.services.keep_alive.UNANSWERED_MAX", 100)
    (line, _), outbox = following(), Mock(finish=Mock(return_value=None))
    flood(line.open(CALL + 1, outbox), 95)
    line.ask(*range(10))
    outbox.finish.assert_called_once_with(CALL + 1, RESOURCE_EXHAUSTED, OVERRUN)
    assert (line.end, line.shared.unanswered) == (None, 10)


def test_a_cancelled_stream_is_forgotten_whatever_it_waited_for() -> None:
    line = primary()
    line.grant(1)
    line.loop.now += TTL
    line.ask(1, 2)
    line.stream.on_half_close()
    line.stream.on_cancel()
    line.apply()
    assert line.answers == []
    assert line.end is None


def test_a_stream_that_wants_a_leader_ends_without_one() -> None:
    line = primary()
    meta = Meta(peer="", authority="", headers=[("hasleader", "true")])
    line.admission.admit(CALL, meta, line.stream.end)
    raft = cast(Any, line.admission)._raft
    raft.leader = 0
    for _ in range(3):
        line.admission.check()
    assert line.end == (UNAVAILABLE, "etcdserver: no leader")
    with pytest.raises(EtcdError, match="no leader"):
        line.admission.admit(CALL, meta, line.stream.end)
