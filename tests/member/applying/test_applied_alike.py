"""What an entry does to the data does not depend on the member that applies it."""

from __future__ import annotations

from pathlib import Path

import pytest
from google.protobuf.message import Message

from pyetcd.member.client_requests.writes import MAX_APPLY_GAP
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.raft import EntryType
from pyetcd.store.auth.caller import Caller
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import new_member
from pyetcd.store.lease.lease import MANY_KEYS
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.reader import MissingRecord
from tests.member import virtual_time
from tests.member.driven_members import FedMember, Log, fed, leases_of
from tests.member.whole_members import content
from tests.support.member.users import allow

MANY = 3000  # keys, more than one step of the loop looks at
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
PUT = RequestOp(request_put=PutRequest(key=b"new", value=b"v"))


def many_keys(log: Log) -> None:
    puts = [RequestOp(request_put=PutRequest(key=b"many %04d" % number)) for number in range(MANY)]
    log.ask(TxnRequest(success=puts))


def state(fed: FedMember) -> tuple[object, ...]:
    member = fed.member
    return member.store.revision, finish(member.store.hash_kv(0)), leases_of(member)


@pytest.mark.parametrize(
    "request_",
    [
        PutRequest(key=b"new", value=b"v"),
        PutRequest(key=b"many 0001", value=b"v", prev_kv=True),
        LeaseGrantRequest(ID=7, TTL=60),
        TxnRequest(success=[PUT]),
        TxnRequest(compare=[Compare(target=Compare.VERSION, version=1, **EVERYTHING)], success=[PUT]),
        TxnRequest(success=[PUT, RequestOp(request_range=RangeRequest(**EVERYTHING))]),
        TxnRequest(
            success=[RequestOp(request_delete_range=DeleteRangeRequest(prev_kv=True, **EVERYTHING)), PUT]
        ),
    ],
    ids=[
        "a put",
        "a put that asks for the value before",
        "a lease",
        "a transaction",
        "a condition on many keys",
        "many keys in the answer",
        "many deleted keys in the answer",
    ],
)
@pytest.mark.parametrize("is_asked", [True, False], ids=["asked", "unasked"])
def test_a_member_without_room_applies_what_others_have_room_for(
    tmp_path: Path, request_: Message, is_asked: bool
) -> None:
    log = Log()
    many_keys(log)
    asked = log.ask(request_)
    after = log.ask(DeleteRangeRequest(key=b"none"))

    async def scenario() -> None:
        async with (
            fed(tmp_path / "roomy", log) as roomy,
            fed(tmp_path / "full", log, quota_backend_bytes=1) as full,
        ):
            for member in (roomy, full):
                await member.feed(is_asked=is_asked)
                await member.rest()
            assert state(full) == state(roomy)
            assert (full.member.pending_proposals, roomy.member.pending_proposals) == (1, 0), "the alarm"
            if is_asked:
                assert not isinstance(roomy.answers[asked], Exception)
                assert full.member.encode(full.answers[asked]) == full.member.encode(roomy.answers[asked])
                assert not isinstance(full.answers[after], Exception)

    virtual_time.run(scenario())


@pytest.mark.parametrize("error", [errors.COMPACTED(), errors.LEADER_CHANGED(), MissingRecord(b"")])
def test_an_applied_write_whose_answer_fails_is_not_called_refused(tmp_path: Path, error: Exception) -> None:
    log = Log()
    many_keys(log)
    asked = log.ask(TxnRequest(success=[PUT, RequestOp(request_range=RangeRequest(**EVERYTHING))]))

    async def scenario() -> None:
        async with fed(tmp_path, log) as member:
            await member.feed(asked - 1)
            await member.rest()
            await member.feed(turns=0)
            member.member.jobs.abort(error)
            assert member.member.store.revision == 3
            assert isinstance(member.answers[asked], errors.TIMEOUT)

    virtual_time.run(scenario())


def test_the_alarm_is_raised_when_there_is_less_to_apply(tmp_path: Path) -> None:
    """A member that is far behind proposes nothing."""
    log = Log()
    for number in range(MAX_APPLY_GAP + 100):
        log.ask(PutRequest(key=b"%d" % number))

    async def scenario() -> None:
        async with fed(tmp_path, log, quota_backend_bytes=1) as member:
            await member.feed(is_asked=False)
            assert member.member.pending_proposals == 1
            assert member.member.store.revision == 1 + MAX_APPLY_GAP + 100

    virtual_time.run(scenario())


@pytest.mark.parametrize("count", [MANY, MANY_KEYS + 1000])
def test_who_may_use_a_lease_does_not_depend_on_work_in_the_background(tmp_path: Path, count: int) -> None:
    """A deletion of many keys is settled behind it, and until then they hang on their lease."""
    log = Log()
    allow(log, "user", b"own")

    async def scenario() -> None:
        async with fed(tmp_path / "quick", log) as quick, fed(tmp_path / "slow", log) as slow:
            await quick.feed()
            revision = quick.member.auth.revision
            root, user = Caller("root", revision), Caller("user", revision)
            log.ask(LeaseGrantRequest(ID=7, TTL=60))
            puts = [RequestOp(request_put=PutRequest(key=b"%04d" % n, lease=7)) for n in range(count)]
            log.ask(TxnRequest(success=puts), root)
            denied = log.ask(PutRequest(key=b"own 0", lease=7), user)
            log.ask(DeleteRangeRequest(key=b"0", range_end=b"9"), root)
            asked = [log.ask(PutRequest(key=b"own %d" % n, lease=7), user) for n in range(3)]
            asked.append(log.ask(LeaseRevokeRequest(ID=7), user))
            for index in range(denied - 2, log.last + 1):
                await quick.feed(index)
                await quick.rest()
            await slow.feed()  # in one turn of the loop
            for member in (quick, slow):
                assert isinstance(member.answers[denied], errors.PERMISSION_DENIED)
                assert not [index for index in asked if isinstance(member.answers[index], Exception)]
            assert state(slow) == state(quick)

    virtual_time.run(scenario())


def test_a_member_that_fails_at_an_entry_ends_instead_of_going_on_without_it(tmp_path: Path) -> None:
    log = Log()
    written = log.ask(PutRequest(key=b"k", value=b"v"))
    condition = Compare(key=b"k", target=Compare.VALUE, value=b"v")
    asked = log.ask(TxnRequest(compare=[condition], success=[PUT]))
    log.ask(PutRequest(key=b"after"))
    failures: list[BaseException] = []

    async def scenario() -> None:
        async with fed(tmp_path, log, failures) as member:
            await member.feed(written)
            store = member.member.store
            (stored,) = member.member.backend.scan(b"key", b"")
            member.member.backend.delete(b"key", stored[0])  # its disk forgets
            store._reader.cache.clear()
            await member.feed(turns=10)
            assert [type(failure) for failure in failures] == [MissingRecord]
            assert isinstance(member.answers[asked], errors.STOPPED)
            assert store.revision == 2
            assert member.member.backend.is_held, "nothing of it is ever committed"

    virtual_time.run(scenario())


def test_the_learner_limit_is_that_of_the_member_that_adds_one(tmp_path: Path) -> None:
    log = Log()
    for port, allowed in ((4000, 2), (4001, 2), (4002, 2), (4003, 3)):
        added = new_member("", [f"http://127.0.0.1:{port}"], "", is_learner=True)
        log.add(changes.add(port, added, allowed), EntryType.EntryConfChange)

    async def scenario() -> None:
        for setting in (1, 2, 5):
            async with fed(tmp_path / str(setting), log, max_learners=setting) as member:
                await member.feed()
                learners = [learner.peer_urls for learner in member.member.cluster.learners()]
                assert sorted(learners) == [(f"http://127.0.0.1:{port}",) for port in (4000, 4001, 4003)]

    virtual_time.run(scenario())


def test_a_request_whose_id_comes_twice_is_not_applied_in_the_place_of_the_other(tmp_path: Path) -> None:
    """A clock was set back and the member started again: an entry of before has the ID of a new request."""
    before, now = Log(), Log()
    index = before.ask(PutRequest(key=b"before"))
    assert now.ask(PutRequest(key=b"now")) == index

    async def scenario() -> None:
        async with fed(tmp_path, before) as member:
            member.wait_for(now.steps[0])
            await member.feed(is_asked=False)
            assert isinstance(member.answers[index], errors.TIMEOUT)
            assert [kv.key for kv in content(member.member)] == [b"before"]

    virtual_time.run(scenario())
