"""Schedules of one member's store: what reads and watches return, and to whom."""

from __future__ import annotations

import asyncio

from pyetcd.proto.rpc_pb2 import (
    AuthRoleRevokePermissionRequest,
    AuthRoleRevokePermissionResponse,
    Compare,
    DefragmentRequest,
    DefragmentResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    HashKVRequest,
    HashKVResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
    WatchRequest,
    WatchResponse,
)
from pyetcd.server.api.services.slow_readers import PATIENCE_SECONDS
from tests.simulator.schedules.flow_control import SMALL_BUDGET, WATCH, compact, filled, unread
from tests.simulator.schedules.stage import KV, MANY, MANY_END, Schedule, Stage, failure_of
from tests.simulator.world.client import Stream
from tests.simulator.world.machine import Machine

MAINTENANCE = "/etcdserverpb.Maintenance/"
KEYS = 100  # many slices, with the stage's limits
ALL = {"key": MANY, "range_end": MANY_END}


async def with_many_keys(stage: Stage, /) -> Machine:
    machine = await stage.leader()
    await stage.put_many(machine, range(KEYS))
    return machine


async def next_response(watch: Stream) -> WatchResponse:
    return WatchResponse.FromString(await watch.receive(1.0))


async def long_reads_hold_a_pin(stage: Stage) -> None:
    """Each of these takes several slices, so `pin_rules` judges it."""
    machine = await with_many_keys(stage)
    assert len((await stage.ask(machine, KV + "Range", RangeRequest(**ALL), RangeResponse)).kvs) == KEYS
    all_are_new = TxnRequest(compare=[{**ALL, "target": "VERSION", "version": 1}])
    assert (await stage.ask(machine, KV + "Txn", all_are_new, TxnResponse)).succeeded
    await stage.ask(machine, MAINTENANCE + "HashKV", HashKVRequest(), HashKVResponse)
    delete = DeleteRangeRequest(**ALL, prev_kv=True)
    assert len((await stage.ask(machine, KV + "DeleteRange", delete, DeleteRangeResponse)).prev_kvs) == KEYS


async def sorted_ranges_around_their_limit(stage: Stage) -> None:
    machine = await with_many_keys(stage)
    for limit in (KEYS - 1, KEYS, KEYS + 1):
        request = RangeRequest(**ALL, limit=limit, sort_target="MOD", sort_order="DESCEND")
        found = await stage.ask(machine, KV + "Range", request, RangeResponse)
        assert found.more == (limit < KEYS), f"more is {found.more} for {limit} of {KEYS} keys"


async def versions_outlast_a_compaction(stage: Stage) -> None:
    """A read without values takes them from the index."""
    machine = await stage.leader()
    created = await stage.put(machine, MANY)
    await stage.compact(machine, await stage.put(machine, MANY))
    [found] = (await stage.ask(machine, KV + "Range", RangeRequest(**ALL, keys_only=True), RangeResponse)).kvs
    assert (found.create_revision, found.version) == (created, 2), "the key looks new"


async def writes_during_a_defragmentation(stage: Stage) -> None:
    """The restart empties the cache, which would hide a record that the new file lacks."""
    machine, count = await stage.leader(), 10 * KEYS
    for first in range(0, count, KEYS):
        await stage.put_many(machine, range(first, first + KEYS))
    await asyncio.sleep(1.0)  # until they are in the file
    asking = stage.ask(machine, MAINTENANCE + "Defragment", DefragmentRequest(), DefragmentResponse)
    defragmenting = asyncio.ensure_future(asking)
    while not defragmenting.done():
        await stage.put_many(machine, [count])
        count += 1
    await defragmenting
    await stage.put(machine, b"later")
    await asyncio.sleep(1.0)  # for a commit, after which a start does not apply those writes again
    machine.kill()
    stage.start_again(machine)
    await stage.serves()
    found = await stage.ask(machine, KV + "Range", RangeRequest(**ALL), RangeResponse)
    assert len(found.kvs) == count, f"{len(found.kvs)} of {count} keys are left"


async def a_revoked_permission_ends_at_once(stage: Stage) -> None:
    machine, read = await stage.leader(), RangeRequest(key=b"own")
    await stage.enable_users(b"own")
    await stage.ask(machine, KV + "Range", read, RangeResponse, user=True)
    revoke = AuthRoleRevokePermissionRequest(role="some", key=b"own")
    path = "/etcdserverpb.Auth/RoleRevokePermission"
    await stage.ask(machine, path, revoke, AuthRoleRevokePermissionResponse)
    refusal = await failure_of(stage.ask(machine, KV + "Range", read, RangeResponse, user=True))
    assert "permission denied" in refusal, refusal or "the user still reads"


async def prev_kv_is_from_before_the_transaction(stage: Stage) -> None:
    """Only a deletion without an upper end may cover a key that its transaction has put."""
    machine = await stage.leader()
    await stage.put(machine, b"key", b"before")
    watch = Stream(stage.around, machine.client_address, WATCH)
    watch.send(WatchRequest(create_request={"key": b"key", "prev_kv": True}))
    assert (await next_response(watch)).created
    put, delete = {"key": b"key", "value": b"within"}, {"key": b"key", "range_end": b"\0"}
    both = TxnRequest(success=[{"request_put": put}, {"request_delete_range": delete}])
    await stage.ask(machine, KV + "Txn", both, TxnResponse)
    previous = [event.prev_kv.value for event in (await next_response(watch)).events]
    assert previous == [b"before", b"before"], previous


async def a_watch_that_catches_up_misses_nothing(stage: Stage) -> None:
    """It gets no progress notice ahead of the history, and then the very next write."""
    machine = await with_many_keys(stage)
    past = await stage.revision(machine)
    watching = stage.watch(machine, MANY, past)
    watching.request_progress()
    await watching.told(past)
    assert watching.answers[1].events, "progress comes before events"
    await watching.told(await stage.put(machine, MANY))


async def a_stalled_watch_learns_of_a_compaction(stage: Stage) -> None:
    """Its events do not fit into memory, so it is canceled where they end."""
    machine, _ = await filled(stage, 200)
    request = WatchRequest(create_request={"key": b"k", "range_end": b"l", "start_revision": 1})
    watch = unread(stage, machine, WATCH, request)
    await stage.put(machine, b"k199")  # so that the compaction leaves a gap
    revision = await compact(stage, machine)
    store = machine.member.store
    await stage.until(
        lambda: store.kept_revision == revision, "the compaction waits", 3 * PATIENCE_SECONDS, 1.0
    )
    watch.call.resume()
    last = 1
    while not (response := await next_response(watch)).canceled:
        for event in response.events:
            last += 1
            assert event.kv.mod_revision == last, f"revision {last} is skipped"
    assert response.compact_revision == revision


def _slow_read() -> TxnRequest:
    """Return a transaction that pauses after each of its conditions, and then reads `key`."""
    holds = Compare(key=b"k", range_end=b"l", target=Compare.VERSION, result=Compare.GREATER, version=-1)
    return TxnRequest(compare=[holds] * 128, success=[RequestOp(request_range=RangeRequest(key=b"key"))])


async def a_transaction_that_is_given_up_holds_no_compaction_back(stage: Stage) -> None:
    [machine] = stage.machines
    await stage.put(machine, b"key", b"old")
    stream = Stream(stage.around, machine.client_address, KV + "Txn", (), _slow_read())
    await stage.until(lambda: len(machine.member.jobs) > 0, "it does not pause", step=0.0001)
    stream.close()
    await stage.compact(machine, await stage.put(machine, b"key", b"new"))


async def a_transaction_that_pauses_reads_at_the_revision_of_its_header(stage: Stage) -> None:
    [machine] = stage.machines
    revision = await stage.put(machine, b"key", b"old")
    reading = asyncio.ensure_future(stage.ask(machine, KV + "Txn", _slow_read(), TxnResponse))
    await stage.put(machine, b"key", b"new")
    assert not reading.done(), "the put overtakes it"
    answer = await reading
    assert (answer.header.revision, answer.responses[0].response_range.kvs[0].value) == (revision, b"old")


SCHEDULES = (
    Schedule(a_transaction_that_is_given_up_holds_no_compaction_back, size=1),
    Schedule(a_transaction_that_pauses_reads_at_the_revision_of_its_header, size=1),
    Schedule(long_reads_hold_a_pin, size=1),
    Schedule(sorted_ranges_around_their_limit, size=1),
    Schedule(versions_outlast_a_compaction, size=1),
    Schedule(writes_during_a_defragmentation, size=1, settings={"backend_batch_limit": 1}),
    Schedule(a_revoked_permission_ends_at_once, size=1),
    Schedule(prev_kv_is_from_before_the_transaction, size=1),
    Schedule(a_watch_that_catches_up_misses_nothing, size=1),
    Schedule(a_stalled_watch_learns_of_a_compaction, size=1, settings=SMALL_BUDGET),
)
