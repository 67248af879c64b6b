"""A database larger than memory: missing pages neither block the loop nor change any result."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest
from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.member.member import Member
from pyetcd.proto.errors import USER_EMPTY
from pyetcd.proto.plain_put import PlainGet, PlainPut, PlainPuts, PlainUpdate
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from pyetcd.server.api.services.kv import Read
from pyetcd.server.port.dispatch import Outbox
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.change import Change
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.storage import paging as paging_module
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.paging import Paging
from tests.member.member_seams import InPlace, UnsyncedFiles
from tests.member.watching_clients import Streams
from tests.member.whole_members import ask, configured, content, put, serving
from tests.simulator.world.pages import ColdMap, watched_lookups

KEYS = 600
AGAIN = range(5, 100, 10)  # put twice
KINDS = {
    PutRequest: InternalRaftRequest.PUT_FIELD_NUMBER,
    DeleteRangeRequest: InternalRaftRequest.DELETE_RANGE_FIELD_NUMBER,
    TxnRequest: InternalRaftRequest.TXN_FIELD_NUMBER,
}


class ColdFiles(UnsyncedFiles):
    """`map` belongs to the database opened last. With `chilled`, it starts with no page in memory."""

    map: ColdMap

    def __init__(self, *, chilled: bool = False) -> None:
        super().__init__()
        self._chilled = chilled

    def mmap(self, fd: int, length: int) -> ColdMap:
        self.map = ColdMap(fd, length)
        if self._chilled:
            self.map.chill()
        return self.map


def key(number: int) -> bytes:
    return b"k%04d" % number


def value(number: int) -> bytes:
    return b"%d " % number * (3000 if number % 50 == 0 else 60)  # now and then more than a page


@pytest.fixture(autouse=True)
def _watched() -> Iterator[None]:
    with watched_lookups():
        yield


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a member that had 600 keys put into it, and some of them again."""
    directory = tmp_path_factory.mktemp("filled")

    async def fill() -> None:
        async with serving(configured(directory), ColdFiles()) as member:
            for number in range(KEYS):
                await put(member, key(number), value(number))
            for number in AGAIN:
                await put(member, key(number), b"again")

    asyncio.run(fill())
    return directory


@asynccontextmanager
async def cold(directory: Path) -> AsyncIterator[tuple[Member, InPlace, ColdMap]]:
    """The member on these data, with no page of them in memory."""
    files, disk = ColdFiles(), InPlace(hangs=True)
    async with serving(configured(directory), files) as member:
        paging = Paging(member.backend, asyncio.get_running_loop(), disk)
        member.wait_by(paging)
        await member.backend.commit()
        map = files.map
        map.chill()
        paging.start()
        yield member, disk, map
        paging.stop()
        map.cold = frozenset()
        assert not map.touched, "a page was touched that was not in memory"


async def given[T](disk: InPlace, work: asyncio.Future[T]) -> T:
    """Let the disk give what is asked for until there is the answer."""
    while not work.done():
        disk.run_held()
        await asyncio.sleep(0)
    return work.result()


async def read(member: Member, request: RangeRequest | TxnRequest) -> Answer:
    work = (
        member.store.range(request) if isinstance(request, RangeRequest) else member.store.txn_read(request)
    )
    return work if isinstance(work, Answer) else await member.jobs.run(work)


async def write(member: Member, request: Message) -> Answer:
    return await member.writes.request(KINDS[type(request)], request.SerializeToString(), request)


def test_the_answers_of_gets_that_waited_for_the_disk_count_towards_their_turn(filled: Path) -> None:
    async def run() -> None:
        async with cold(filled) as (member, disk, _):
            outbox, meta = Outbox(Mock(), Mock()), Meta(peer="10.0.0.1:1", authority="", headers=[])
            for call in range(20):
                Read(member, outbox, call, RangeRequest(key=key(50)), meta).start(serializable=True)
            assert not outbox.replies
            spent = member.responses.spent_bytes
            while len(outbox.replies) < 20:
                disk.run_held()
                await asyncio.sleep(0)
            assert member.responses.spent_bytes - spent >= 20 * len(value(50))

    asyncio.run(run())


def test_a_read_without_a_user_that_waits_for_the_disk_ends_with_auth_enable(
    filled: Path, tmp_path: Path
) -> None:
    async def run() -> None:
        async with cold(shutil.copytree(filled, tmp_path / "copy")) as (member, disk, _):
            wire = Mock(**{"finish_many.return_value": []})
            outbox, meta = Outbox(wire, Mock()), Meta(peer="10.0.0.1:1", authority="", headers=[])
            request = RangeRequest(key=key(599), range_end=b"z")
            Read(member, outbox, 1, request, meta).start(serializable=True)
            await ask(member, AuthUserAddRequest(name="root", options={"no_password": True}))
            await ask(member, AuthUserGrantRoleRequest(user="root", role="root"))
            await ask(member, AuthEnableRequest())
            outbox.flush()
            assert not wire.method_calls
            while not wire.method_calls:
                disk.run_held()
                await asyncio.sleep(0)
                outbox.flush()
            assert wire.method_calls == [("finish_many", ([(1, USER_EMPTY.code, USER_EMPTY.message)],), {})]

    asyncio.run(run())


def test_while_a_read_waits_for_the_disk_others_are_answered(filled: Path) -> None:
    async def run() -> None:
        async with cold(filled) as (member, disk, _):
            slow = asyncio.create_task(read(member, RangeRequest(key=key(3))))
            revision = await put(member, b"new", b"value")
            answer = await read(member, RangeRequest(key=b"new"))
            assert b"value" in b"".join(answer.body)
            assert answer.revision == revision
            assert not slow.done()
            await asyncio.sleep(0.1)
            assert not member.jobs._scheduled, "the loop can rest meanwhile"
            assert len(disk.held) == 1, "asked once, however often the loop has come round"
            assert value(3) in b"".join((await given(disk, slow)).body)

    asyncio.run(run())


def test_a_large_value_takes_no_more_trips_to_the_disk_than_a_small_one(filled: Path) -> None:
    async def trips(number: int) -> int:
        async with cold(filled) as (member, disk, _):
            reading, count = asyncio.create_task(read(member, RangeRequest(key=key(number)))), 0
            while not reading.done():
                count += len(disk.held)
                disk.run_held()
                await asyncio.sleep(0)
            assert value(number) in b"".join(reading.result().body)
            return count

    assert asyncio.run(trips(200)) == asyncio.run(trips(223)) > 0


def test_an_entry_waits_for_what_it_reads_and_those_after_it_wait_too(filled: Path) -> None:
    condition = Compare(key=key(7), target=Compare.VALUE, value=value(7))
    then = RequestOp(request_put=PutRequest(key=b"a", value=b"first"))

    async def run() -> None:
        async with cold(filled) as (member, disk, _):
            first = asyncio.create_task(write(member, TxnRequest(compare=[condition], success=[then])))
            second = asyncio.create_task(write(member, PutRequest(key=b"a", value=b"second")))
            while not len(disk.held):
                await asyncio.sleep(0)
            assert not first.done()
            assert not second.done()
            assert (await given(disk, first)).revision + 1 == (await given(disk, second)).revision
            assert b"second" in b"".join((await read(member, RangeRequest(key=b"a"))).body)

    asyncio.run(run())


def test_entries_that_are_committed_together_wait_for_the_disk_together(filled: Path, tmp_path: Path) -> None:
    async def rounds(name: str, numbers: range) -> int:
        async with cold(shutil.copytree(filled, tmp_path / name)) as (member, disk, _):
            member.backend.pause_commits()  # a commit waits for pages too
            requests = [PutRequest(key=key(number), value=b"new", prev_kv=True) for number in numbers]
            puts, count = asyncio.gather(*(write(member, request) for request in requests)), 0
            while not puts.done():
                count += bool(disk.held)
                disk.run_held()
                await asyncio.sleep(0)
            member.backend.resume_commits()
            return count

    one, many = asyncio.run(rounds("one", range(101, 102))), asyncio.run(rounds("25", range(101, KEYS, 20)))
    assert 0 < many <= 2 * one, "a round is a level of the tree, not an entry"


def test_plain_requests_wait_only_for_a_record_that_is_not_cached(filled: Path) -> None:
    def would_wait(member: Member, name: bytes) -> set[bool]:
        update = PlainUpdate(1, PlainPut(name, b"x", 0), True)
        get = member.store.range(PlainGet(name, False))
        return {member.store.waits_for(update), not isinstance(get, Answer)}

    async def run() -> None:
        async with cold(filled) as (member, disk, _):
            assert would_wait(member, b"absent") == {False}
            assert would_wait(member, key(3)) == {True}
            await given(disk, asyncio.create_task(read(member, RangeRequest(key=key(3)))))
            assert would_wait(member, key(3)) == {False}

    asyncio.run(run())


def test_puts_leave_the_values_that_they_replace_on_the_disk(filled: Path, tmp_path: Path) -> None:
    numbers = range(0, KEYS, 7)

    async def run() -> None:
        async with cold(shutil.copytree(filled, tmp_path / "copy")) as (member, disk, _):
            store = member.store
            member.backend.pause_commits()  # a commit waits for pages
            plain = PlainPut(key(1), b"x", 0)
            assert not store.waits_for(PlainPuts([plain]))
            assert not store.waits_for(PlainUpdate(1, plain, False))
            puts = TxnRequest(success=[op(PutRequest(key=key(number), value=b"x")) for number in numbers])
            assert not store.waits_for(puts)
            revision = (await write(member, puts)).revision
            assert not disk.held
            for number in numbers:
                before = RangeRequest(key=key(number), revision=revision - 1)
                answer = await given(disk, asyncio.create_task(read(member, before)))
                [old] = RangeResponse.FromString(b"".join(answer.body)).kvs
                old.mod_revision, old.version, old.value = revision, old.version + 1, b"x"
                assert store.record_at(key(number), revision) == old.SerializeToString()
            member.backend.resume_commits()

    asyncio.run(run())


def op(request: Message) -> RequestOp:
    name = {
        PutRequest: "request_put",
        RangeRequest: "request_range",
        DeleteRangeRequest: "request_delete_range",
    }
    return RequestOp(**{name[type(request)]: request})


ALL = {"key": b"\0", "range_end": b"\0"}
SINGLE = RangeRequest(key=key(9))
READS = {
    "a key": SINGLE,
    "a long value": RangeRequest(key=key(50)),
    "a key as it was": RangeRequest(key=key(9), revision=50),
    "a filtered key": RangeRequest(key=key(9), min_mod_revision=5),
    "all keys": RangeRequest(**ALL),
    "some keys": RangeRequest(key=key(100), range_end=key(400), limit=40),
    "keys by value": RangeRequest(**ALL, sort_target=RangeRequest.VALUE, sort_order=RangeRequest.DESCEND),
    "the last keys": RangeRequest(**ALL, sort_order=RangeRequest.DESCEND, limit=9),
    "a transaction": TxnRequest(
        compare=[Compare(key=key(77), target=Compare.VERSION, version=1)], success=[op(SINGLE)]
    ),
    "a transaction over a range": TxnRequest(
        compare=[Compare(**ALL, target=Compare.CREATE, result=Compare.GREATER, create_revision=0)],
        success=[op(RangeRequest(**ALL))],
    ),
}
WRITES = {
    "a put": PutRequest(key=key(9), value=b"x"),
    "a put that wants what was before": PutRequest(key=key(9), value=b"x", prev_kv=True),
    "a put that keeps the value": PutRequest(key=key(9), ignore_value=True, prev_kv=True),
    "a deletion": DeleteRangeRequest(key=key(9)),
    "a deletion of some": DeleteRangeRequest(key=key(100), range_end=key(200), prev_kv=True),
    "a deletion of many": DeleteRangeRequest(**ALL, prev_kv=True),
    "a transaction that writes": TxnRequest(
        compare=[Compare(key=key(1), target=Compare.VALUE, value=value(1))],
        success=[op(PutRequest(key=key(2), value=b"x", prev_kv=True)), op(RangeRequest(**ALL)), op(SINGLE)],
    ),
}


@pytest.mark.parametrize("request_", READS.values(), ids=READS)
def test_reads_are_answered_as_if_all_pages_were_there(
    request_: RangeRequest | TxnRequest, filled: Path
) -> None:
    async def run() -> None:
        async with cold(filled) as (member, disk, map):
            answer = await given(disk, asyncio.ensure_future(read(member, request_)))
            map.cold = frozenset()
            again = await read(member, request_)
            assert b"".join(answer.body) == b"".join(again.body)
            assert len(b"".join(answer.body)) > 100

    asyncio.run(run())


@pytest.mark.parametrize("request_", WRITES.values(), ids=WRITES)
def test_entries_are_applied_as_if_all_pages_were_there(
    request_: Message, filled: Path, tmp_path: Path
) -> None:
    async def run() -> None:
        shutil.copytree(filled, tmp_path / "cold")
        shutil.copytree(filled, tmp_path / "warm")
        async with cold(tmp_path / "cold") as (member, disk, map):
            member.backend.pause_commits()  # what a commit rewrites is another matter
            answer = await given(disk, asyncio.ensure_future(write(member, request_)))
            map.cold = frozenset()
            left = content(member)
            member.backend.resume_commits()
        async with serving(configured(tmp_path / "warm"), ColdFiles()) as member:
            wanted = await write(member, request_)
            assert b"".join(answer.body) == b"".join(wanted.body)
            assert left == content(member)

    asyncio.run(run())


async def compacted(member: Member) -> object:
    member.backend.pause_commits()  # as above
    member.store.compact(KEYS - 10)
    await member.store.compacted()
    return member.store.hashes.of(KEYS - 10)


async def hashed(member: Member) -> object:
    return await member.jobs.run(member.store.hash_kv(0))


async def watched(member: Member) -> object:
    reader = member.store.events(2)
    changes: list[Change] = []
    while reader.next_revision <= member.store.revision:
        changes += reader.read(member.store.revision, 100)
        await asyncio.sleep(0)
    return [(change.revision, change.key, change.record) for change in changes]


async def hashed_whole(member: Member) -> object:
    return await member.upkeep.hash()


async def told_what_was_before(member: Member) -> object:
    """One who watches hears of old changes, the other of new ones."""
    streams = Streams(member)
    streams.watch(1, KEYS + 2, prev_kv=True)
    streams.watch(2, prev_kv=True)
    await write(member, DeleteRangeRequest(key=key(100), range_end=key(200)))
    while len(streams.events(1)) < len(AGAIN) + 100 or len(streams.events(2)) < 100:
        await asyncio.sleep(0)
    before = {event.kv.key: event.prev_kv.value for event in streams.events(1)}
    assert [before[key(number)] for number in AGAIN] == [value(number) for number in AGAIN]
    assert before[key(101)] == value(101)
    return [[event.SerializeToString() for event in streams.events(call)] for call in (1, 2)]


async def streamed(member: Member) -> object:
    messages = member.store.range_stream(RangeRequest(**ALL), 1 << 20, lambda more: True)
    parts: list[bytes] = []
    for message in messages:
        parts += message.body if message is not None else ()
        await asyncio.sleep(0)
    return b"".join(parts)


async def committed(member: Member) -> object:
    for number in (3, 300):
        await put(member, key(number), b"new")
    await member.backend.commit()
    return member.backend.size_in_use_bytes


async def defragmented(member: Member) -> object:
    await member.upkeep.defragment()
    return content(member)


@pytest.mark.parametrize(
    "work",
    [compacted, hashed, hashed_whole, watched, told_what_was_before, streamed, committed, defragmented],
)
def test_long_work_waits_for_the_disk_in_its_pauses(
    work: Callable[[Member], Coroutine[None, None, object]], filled: Path, tmp_path: Path
) -> None:
    async def run() -> None:
        shutil.copytree(filled, tmp_path / "cold")
        shutil.copytree(filled, tmp_path / "warm")
        async with cold(tmp_path / "cold") as (member, disk, map):
            found = await given(disk, asyncio.create_task(work(member)))
            map.cold = frozenset()
        async with serving(configured(tmp_path / "warm"), ColdFiles()) as member:
            assert found == await work(member)
            assert found

    asyncio.run(run())


def test_a_received_database_is_opened_and_read_without_waiting(filled: Path, tmp_path: Path) -> None:
    """Opening goes on in a thread, which must not wait with the interpreter's lock held."""
    path = shutil.copy(filled / "member/snap/db", tmp_path)

    async def run() -> None:
        async with cold(filled) as (member, disk, _):
            files = ColdFiles(chilled=True)
            fresh = Backend.open(files, str(path), None, sync=False, rest=lambda: None)
            files.map.chill()
            paging = member.installer.paging
            assert paging is not None
            job = member.jobs.run(restore(fresh, paging.of(fresh.database)))
            restored = await given(disk, asyncio.ensure_future(job))
            assert restored.revision == member.store.revision
            assert not files.map.touched
            fresh.discard()

    asyncio.run(run())


def test_page_checks_are_off_while_all_pages_are_resident(
    filled: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(paging_module, "ROUND_SECONDS", 0.001)
    monkeypatch.setattr(paging_module, "POLL_PAGES", 10)  # so that a round takes several looks

    async def run() -> None:
        async with cold(filled) as (member, disk, map):
            backend = member.backend
            assert backend.paging is not None
            map.cold = frozenset()
            while backend.paging is not None:
                await asyncio.sleep(0)
            while backend.paging is None:
                map.cold = frozenset((backend.database.free.marks.rindex(0),))  # one that is in use just now
                await asyncio.sleep(0)
            assert not len(disk.held)

    asyncio.run(run())


def test_pages_that_a_commit_has_not_written_yet_are_not_missing(filled: Path, tmp_path: Path) -> None:
    async def run() -> None:
        files = ColdFiles()
        backend = Backend.open(files, str(shutil.copy(filled / "member/snap/db", tmp_path)), None)
        files.map.cold = frozenset([backend.database.free.grow(1, 0)])
        paging = Paging(backend, asyncio.get_running_loop(), InPlace())
        paging.start()
        assert backend.paging is None
        paging.stop()
        backend.discard()

    asyncio.run(run())


@pytest.mark.parametrize("check", ["linearizable_read", "serializable_read"])
def test_a_health_check_waits_for_a_missing_page(tmp_path: Path, check: str) -> None:
    """It reads the empty key, which exists after a restore with `--bump-revision`."""

    async def scenario() -> None:
        async with serving(configured(tmp_path), ColdFiles()) as member:
            await put(member, b"", value(0))
        async with cold(tmp_path) as (member, disk, _):
            assert member.store.waits_for(RangeRequest())
            await given(disk, asyncio.ensure_future(getattr(member, check)()))

    asyncio.run(scenario())
