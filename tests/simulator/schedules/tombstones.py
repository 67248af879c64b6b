"""Schedules in which small keys fill the database and are deleted, so that their tombstones keep it full."""

from __future__ import annotations

import asyncio
from itertools import count

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from tests.simulator.schedules.healing import PILOTED, is_alarmed
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

QUOTA_BYTES = 400_000
DISARMING = {"auto_disarm": True, "quota_backend_bytes": QUOTA_BYTES}
SLOW_COMPACTION = {"compaction_batch_limit": 20, "compaction_sleep_interval_seconds": 0.4}


async def put_keys(stage: Stage, machine: Machine, batch: int) -> None:
    """Put 27 kB of keys that have no values."""
    puts = [PutRequest(key=b"/seen/%03d/%0900d" % (batch, number)) for number in range(30)]
    request = TxnRequest(success=[RequestOp(request_put=put) for put in puts])
    await stage.ask(machine, KV + "Txn", request, TxnResponse)


async def delete_keys(stage: Stage, machine: Machine) -> int:
    request = DeleteRangeRequest(key=b"/seen/", range_end=b"/seen0")
    return (await stage.ask(machine, KV + "DeleteRange", request, DeleteRangeResponse)).header.revision


async def fill_and_delete(stage: Stage, machine: Machine) -> int:
    """Raise the alarm, and return the revision that has deleted the keys.

    All puts come before the next commit, with which the file grows. So even the tombstones exceed the quota.
    """
    await stage.put(machine, b"kept", b"first")
    await asyncio.gather(*(put_keys(stage, machine, batch) for batch in range(16)))
    await asyncio.sleep(1.0)
    assert await failure_of(stage.put(machine, b"/seen/more")) == errors.NO_SPACE.message
    return await delete_keys(stage, machine)


def is_small(machine: Machine) -> bool:
    return machine.member is not None and machine.member.backend.size_bytes < QUOTA_BYTES // 4


async def has_room_and_only(stage: Stage, key: bytes) -> None:
    """Wait for small files without an alarm. The members must then be alike, and have only this key."""
    await stage.until(
        lambda: all(map(is_small, stage.machines)) and not is_alarmed(stage), "a file stays large", 60.0, 0.1
    )
    listed = await stage.ask(
        stage.machines[0], KV + "Range", RangeRequest(key=b"\0", range_end=b"\0"), RangeResponse
    )
    assert [kv.key for kv in listed.kvs] == [key], "another key is left"
    await stage.all_alike()


async def the_autopilot_frees_the_tombstones_of_small_keys(stage: Stage) -> None:
    leader = await stage.leader()
    await stage.put(leader, b"kept", b"first")
    batches = count()
    while not (refusal := await failure_of(put_keys(stage, leader, next(batches)))):
        await asyncio.sleep(0.2)  # the file grows with a commit
    assert refusal == errors.NO_SPACE.message
    await delete_keys(stage, leader)
    await has_room_and_only(stage, b"kept")
    await stage.put(leader, b"kept", b"second")


async def freeing_tombstones_keeps_later_history(stage: Stage) -> None:
    """A client has made the next revisions, so the members write nothing, and compact only the first."""
    leader = await stage.leader()
    for key in b"a", b"b":
        await stage.put(leader, key, b"value")
    deletion = await fill_and_delete(stage, leader)
    for key in b"a", b"b":
        await stage.delete(leader, key)
    await asyncio.sleep(5.0)
    assert is_alarmed(stage)
    assert await stage.get(leader, b"kept", deletion - 1)
    await stage.compact(leader, deletion)
    await has_room_and_only(stage, b"kept")
    assert await stage.revision(leader) == deletion + 2
    assert await stage.get(leader, b"b", deletion + 1)


async def a_slow_compaction_of_tombstones_ends_with_small_files(stage: Stage) -> None:
    """The members have room, and defragment, long before the last tombstone has gone."""
    leader = await stage.leader()
    request = CompactionRequest(revision=await fill_and_delete(stage, leader))
    await stage.ask(leader, KV + "Compact", request, CompactionResponse)
    await has_room_and_only(stage, b"kept")


async def a_crash_while_tombstones_are_freed_leaves_no_key(stage: Stage) -> None:
    """The member is killed between the put that makes a revision, and the deletion of that key."""
    [machine] = stage.machines
    deletion = await fill_and_delete(stage, machine)
    await stage.compact(machine, deletion)
    assert machine.member is not None
    store = machine.member.store
    await stage.until(lambda: store.revision > deletion, "it makes no revision", step=0.00005)
    machine.kill()
    stage.start_again(machine)
    await stage.serves()
    await has_room_and_only(stage, b"kept")


SCHEDULES = (
    Schedule(the_autopilot_frees_the_tombstones_of_small_keys, settings=PILOTED, quotas=[QUOTA_BYTES] * 3),
    Schedule(freeing_tombstones_keeps_later_history, settings=DISARMING),
    Schedule(a_slow_compaction_of_tombstones_ends_with_small_files, settings=DISARMING | SLOW_COMPACTION),
    Schedule(a_crash_while_tombstones_are_freed_leaves_no_key, size=1, settings=DISARMING),
)
