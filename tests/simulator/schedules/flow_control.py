"""Schedules of flow control: whoever reads gets on, and waiting always ends."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from itertools import permutations

from pyetcd.member.flow.response_budget import STALLED_SECONDS
from pyetcd.member.replication.window import BASE_TRIPS, Window
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    TxnRequest,
    TxnResponse,
    WatchRequest,
    WatchResponse,
)
from pyetcd.server.api.services.slow_readers import PATIENCE_SECONDS
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed, Stream
from tests.simulator.world.machine import Machine
from tests.simulator.world.wire import NOT_READ

SMALL_BUDGET = {"memory_budget_bytes": 16 << 20}
VALUE = bytes(100_000)
ALL = RangeRequest(key=b"k", range_end=b"l")
SORTED = RangeRequest(key=b"k", range_end=b"l", sort_target="MOD", sort_order="ASCEND")
HUGE_BYTES = 5_000_000
WHOLE = TxnRequest(success=[{"request_range": {"key": b"huge"}}])
WATCH = "/etcdserverpb.Watch/Watch"
CUTTING_LIMITS = (  # with which a few kilobytes go in pieces, and take all the memory
    "member.flow.memory_shares.RESPONSE_SHARE",
    "server.api.services.reply_in_pieces.BACKLOG_BYTES",
    "store.mvcc.left_out.KEPT_BYTES",
    "store.mvcc.large_records.SLICE_BYTES",
)
WINDOW_BYTES = "member.replication.window.WINDOW_BYTES"


async def filled(stage: Stage, count: int) -> tuple[Machine, list[bytes]]:
    limits.apply({})
    leader, keys = await stage.leader(), [b"k%03d" % number for number in range(count)]
    for key in keys:
        await stage.put(leader, key, VALUE)
    return leader, keys


def unread(stage: Stage, machine: Machine, path: str, request) -> Stream:
    is_unary = path in (KV + "Range", KV + "Txn")
    stream = Stream(stage.around, machine.client_address, path, (), request if is_unary else None)
    if not is_unary:
        stream.send(request)
        stream.call.half_close()
    stream.call.pause()
    return stream


async def listed(stream: Stream) -> list[bytes]:
    stream.call.resume()
    return [kv.key for kv in RangeResponse.FromString(await stream.receive(5)).kvs]


async def compact(stage: Stage, machine: Machine, physical: bool = False) -> int:
    revision = await stage.delete(machine, b"k019")
    request = CompactionRequest(revision=revision, physical=physical)
    await stage.ask(machine, KV + "Compact", request, CompactionResponse, seconds=2)
    return revision


async def streams_read_in_turn(stage: Stage) -> None:
    """Streams that are not read cost so little that the others go on, and none of them is ended."""
    leader, keys = await filled(stage, 40)
    streams = [unread(stage, leader, KV + "RangeStream", ALL) for _ in range(20)]
    lists = [unread(stage, leader, KV + "Range", request) for request in (ALL, SORTED) * 5]
    await asyncio.sleep(3 * STALLED_SECONDS)
    for stream in reversed(streams):
        stream.call.resume()
        found = []
        while found != keys:
            found += [
                kv.key for kv in RangeStreamResponse.FromString(await stream.receive(1)).range_response.kvs
            ]
    assert [await listed(stream) for stream in lists] == [keys] * len(lists)


async def all_memory_is_held(stage: Stage) -> None:
    """Small calls go on at once, and a large one when the last resort has ended the oldest stream.

    Lists are sent in pieces, so only the responses with one huge value can take all the memory.
    """
    leader, _ = await filled(stage, 0)
    huge = bytes(HUGE_BYTES)
    await stage.put(leader, b"huge", huge)
    await stage.put(leader, b"small", bytes(10_000))
    older = unread(stage, leader, KV + "Txn", WHOLE)
    await asyncio.sleep(1)
    newer = unread(stage, leader, KV + "Txn", WHOLE)
    await asyncio.sleep(1)
    assert (await stage.ask(leader, KV + "Range", RangeRequest(key=b"small"), RangeResponse, seconds=0.1)).kvs
    answer = await stage.ask(leader, KV + "Txn", WHOLE, TxnResponse, seconds=STALLED_SECONDS)
    assert [kv.value for kv in answer.responses[0].response_range.kvs] == [huge]
    for stream in (older, newer):
        stream.call.resume()
    assert NOT_READ in await failure_of(older.receive(1))
    assert TxnResponse.FromString(await newer.receive(1)).responses == answer.responses


async def paused_readers_that_fit_into_memory(stage: Stage) -> None:
    """As with etcd, they lose nothing to a compaction, and do not hold it up."""
    leader, keys = await filled(stage, 60)
    paused = unread(stage, leader, KV + "Range", ALL)
    watch = unread(
        stage,
        leader,
        WATCH,
        WatchRequest(create_request={"key": b"k", "range_end": b"l", "start_revision": 1}),
    )
    await asyncio.sleep(2 * PATIENCE_SECONDS)
    await compact(stage, leader, physical=True)
    assert await listed(paused) == keys
    watch.call.resume()
    events = []
    while len(events) <= len(keys):
        events += WatchResponse.FromString(await watch.receive(1)).events


async def list_that_is_not_read(stage: Stage) -> None:
    """A list that is sent in pieces outlasts a compaction, but does not hold it up for ever."""
    leader, keys = await filled(stage, 80)
    store = leader.member.store
    slow, stopped = (unread(stage, leader, KV + "Range", ALL) for _ in range(2))
    await asyncio.sleep(1)
    revision = await compact(stage, leader)
    await asyncio.sleep(PATIENCE_SECONDS / 2)
    assert await listed(slow) == keys
    assert store.kept_revision < revision
    await stage.until(lambda: store.kept_revision == revision, "the compaction waits for ever", 60, 1.0)
    stopped.call.resume()
    assert "has been compacted" in await failure_of(stopped.receive(5))
    assert stopped.call.owed_bytes == 0, "the status follows a whole message"


async def lists_that_are_cut_short_end_with_an_error(stage: Stage) -> None:
    """Their clients read again only after a compaction has stopped waiting. Filler then completes each
    message, and a client that took it for an answer would miss keys."""
    limits.apply(limits.tiny(*CUTTING_LIMITS))
    [leader], chance = stage.machines, stage.around.chance
    leader.kill()  # its budget follows the limits only at a start
    stage.start_again(leader)
    await stage.serves()
    keys = [b"k%03d" % number for number in range(chance.randint(20, 40))]
    for key in keys:
        await stage.put(leader, key, bytes(chance.randint(2000, 6000)))
    reads = [{"request_range": chance.choice((ALL, SORTED))} for _ in range(chance.randint(1, 3))]
    write = {"request_put": {"key": b"other"}}
    requests = [ALL, SORTED, TxnRequest(success=reads), TxnRequest(success=[write, *reads])] * 3
    chance.shuffle(requests)
    paths = {RangeRequest: KV + "Range", TxnRequest: KV + "Txn"}
    streams = [unread(stage, leader, paths[type(request)], request) for request in requests]
    await asyncio.sleep(chance.uniform(0.5, 3.0))
    revision, store = await stage.put(leader, b"other"), leader.member.store
    await stage.ask(leader, KV + "Compact", CompactionRequest(revision=revision), CompactionResponse)
    await stage.until(lambda: store.kept_revision == revision, "the compaction waits for ever", 60, 1.0)
    for stream in streams:
        stream.call.resume()
    failures = 0
    for request, stream in zip(requests, streams, strict=True):
        try:
            answer = await stream.receive(5)
        except CallFailed:
            failures += 1
            continue
        if isinstance(request, RangeRequest):
            lists = [RangeResponse.FromString(answer)]
        else:
            lists = [each.response_range for each in TxnResponse.FromString(answer).responses[-len(reads) :]]
        assert all([kv.key for kv in each.kvs] == keys for each in lists), "a list with OK lacks keys"
    assert failures, "no list was cut short"


async def steady_readers_beside_a_compaction(stage: Stage) -> None:
    """Patience counts from a client's last progress."""
    leader, keys = await filled(stage, 200)
    slow = unread(stage, leader, KV + "Range", ALL)
    await asyncio.sleep(1)
    await compact(stage, leader)
    while not slow.call.is_over:
        await asyncio.sleep(PATIENCE_SECONDS - 2)
        slow.call.resume()
        slow.call.pause()
    assert await listed(slow) == keys

    watch, events = (
        unread(stage, leader, WATCH, WatchRequest(create_request={"key": b"k", "range_end": b"l"})),
        [],
    )
    await asyncio.sleep(0.1)
    await filled(stage, len(keys))
    await compact(stage, leader)
    while len(events) <= len(keys):
        watch.call.resume()
        watch.call.pause()
        with suppress(CallFailed):
            while True:
                response = WatchResponse.FromString(await watch.receive(PATIENCE_SECONDS - 2))
                assert not response.canceled, "the compaction has overtaken the watcher"
                events += response.events


async def writes_in_a_queue_that_moves(stage: Stage) -> None:
    """They do not time out, and a small one overtakes the large ones of its own connection."""
    leader = await stage.leader()
    limits.apply({WINDOW_BYTES: len(VALUE)})
    leader.member.consensus._window = Window(leader.member.consensus.node, lambda: 0.0, 0)  # keeps its size
    for other in stage.others(leader):
        stage.cluster.network.link(leader.name, other.name).seconds = 0.3
    began, request = stage.world.now, PutRequest(key=b"large", value=VALUE)
    puts = asyncio.gather(
        *(stage.ask(leader, KV + "Put", request, PutResponse, seconds=60) for _ in range(50))
    )
    await asyncio.sleep(1)
    await stage.ask(leader, KV + "Put", PutRequest(key=b"small"), PutResponse, seconds=1.5)
    await puts
    assert stage.world.now - began > leader.member.config.request_timeout_seconds


async def large_writes_between_distant_members(stage: Stage) -> None:
    """The windows of a follower and its leader grow with the round trip, as far as the memory budget lets
    them. A small write waits for no room in them."""
    limits.apply({WINDOW_BYTES: len(VALUE)})
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    for ends in permutations([machine.name for machine in stage.machines], 2):
        stage.cluster.network.slow_down(ends, 0.02)
    await asyncio.sleep(2)
    for _ in range(BASE_TRIPS):  # the members were near at their start
        await stage.put(follower, b"small")
    began = stage.world.now
    large = asyncio.gather(*(stage.put(follower, b"large", VALUE[:20_000]) for _ in range(400)))
    fullest = 0
    while not large.done():
        asked = stage.world.now
        await stage.put(follower, b"small")
        assert stage.world.now - asked < 0.25, "a small write waits behind the large ones"
        fullest = max(fullest, follower.member.consensus._window.used_bytes)
    await large
    assert stage.world.now - began < 3, "the window bounds the rate"
    assert fullest < SMALL_BUDGET["memory_budget_bytes"] / 32 + len(VALUE), "the window exceeds its share"


async def a_member_stops_while_many_watchers_catch_up(stage: Stage) -> None:
    """They are removed over many turns, and the database closes before the last."""
    slow = ("hub.CLOSE_PER_TURN", "catchup.ROUND_WATCHERS", "catchup.SLICE_CHANGES", "catchup.ADMIT_PER_TURN")
    limits.apply({f"store.mvcc.watch.{name}": 1 for name in slow})
    [machine] = stage.machines
    await stage.put_many(machine, range(100))
    await asyncio.sleep(1.0)  # until the records are in the file
    stage.watch(machine, b"key", revision=1, watchers=1000)
    hub = machine.member.turn.watches
    await stage.until(lambda: hub.slow_watchers > 900, "they are not behind", step=0.0001)
    machine.stop()
    await stage.until(lambda: not machine.is_up, "it does not stop")
    assert not any(b"internal error" in line for *_, line in stage.cluster.journal.lines)


SCHEDULES = (
    Schedule(a_member_stops_while_many_watchers_catch_up, size=1),
    Schedule(streams_read_in_turn, size=1, settings={"memory_budget_bytes": 32 << 20}),
    Schedule(all_memory_is_held, size=1, settings={**SMALL_BUDGET, "max_request_bytes": 2 * HUGE_BYTES}),
    Schedule(paused_readers_that_fit_into_memory, size=1),
    Schedule(list_that_is_not_read, size=1, settings=SMALL_BUDGET),
    Schedule(lists_that_are_cut_short_end_with_an_error, size=1, settings=SMALL_BUDGET),
    Schedule(steady_readers_beside_a_compaction, size=1, settings=SMALL_BUDGET),
    Schedule(writes_in_a_queue_that_moves),
    Schedule(large_writes_between_distant_members, settings=SMALL_BUDGET),
)
