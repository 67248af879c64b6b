"""Schedules in which users or roles change while a write is under way."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Any

from pyetcd.proto import errors, rpc_pb2
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of
from tests.simulator.world.client import Stream
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.machine import Machine

KEY = b"key"


async def _leader_and_follower(stage: Stage) -> tuple[Machine, Machine]:
    await stage.enable_users(KEY)
    await asyncio.sleep(2.0)
    leader = await stage.leader()
    return leader, stage.others(leader)[0]


async def _change(stage: Stage, machine: Machine, method: str, **fields: Any) -> None:
    request, kind = getattr(rpc_pb2, f"Auth{method}Request"), getattr(rpc_pb2, f"Auth{method}Response")
    await stage.ask(machine, f"/etcdserverpb.Auth/{method}", request(**fields), kind)


async def _put(stage: Stage, machine: Machine, seconds: float = 8.0) -> int:
    """Put as the user who is not root, and return the revision."""
    answer = await stage.ask(machine, KV + "Put", PutRequest(key=KEY), PutResponse, seconds, user=True)
    return answer.header.revision


async def _next_proposal(stage: Stage, follower: Machine) -> Callable[[], None]:
    """Withhold the follower's next proposal, and return a function that sends it."""
    withheld: list[Callable[[], None]] = []

    def route(message: Message, send: Callable[[], None]) -> None:
        if message.type is MessageType.MsgProp and not withheld:
            withheld.append(send)
        else:
            send()

    follower.intercept(route)
    await stage.until(lambda: bool(withheld), "nothing is proposed")
    return withheld[0]


async def changes_without_a_pause_fail_no_write(stage: Stage) -> None:
    leader, _ = await _leader_and_follower(stage)
    for machine in stage.machines:
        machine.disk.sync_seconds = lambda: 0.01
    before = await stage.revision(leader)

    async def change() -> None:
        for number in count():
            await _change(stage, leader, "RoleAdd", name=f"role-{number}")

    async def put(machine: Machine, delay: float) -> int:
        await asyncio.sleep(delay)
        return await _put(stage, machine, 1.0)

    changing = asyncio.create_task(change())
    delays = [0.013 * step for step in range(60)]
    revisions = await asyncio.gather(
        *(asyncio.gather(*(put(each, at) for at in delays)) for each in stage.machines)
    )
    assert not changing.done(), changing.exception()
    changing.cancel()
    assert all(own == sorted(own) for own in revisions), f"writes have changed their order: {revisions}"
    assert await stage.revision(leader) == before + len(stage.machines) * len(delays)


async def a_later_write_waits_for_an_outdated_one(stage: Stage) -> None:
    leader, follower = await _leader_and_follower(stage)
    first = asyncio.create_task(_put(stage, follower))
    send = await _next_proposal(stage, follower)
    await _change(stage, leader, "RoleAdd", name="other")
    await asyncio.sleep(0.1)
    second = asyncio.create_task(_put(stage, follower))
    await asyncio.sleep(0.1)
    send()
    assert await first + 1 == await second == await stage.revision(leader)


async def an_outdated_write_that_is_overtaken_is_refused(stage: Stage) -> None:
    leader, follower = await _leader_and_follower(stage)
    first = asyncio.create_task(failure_of(_put(stage, follower)))
    send = await _next_proposal(stage, follower)
    await _change(stage, leader, "RoleAdd", name="other")
    await asyncio.sleep(0.1)
    revision = await _put(stage, follower, 1.0)
    send()
    assert await first == errors.AUTH_OLD_REVISION.message
    assert await stage.revision(leader) == revision


async def an_outdated_write_fails_like_a_new_one(stage: Stage) -> None:
    leader, follower = await _leader_and_follower(stage)
    before = await stage.revision(leader)
    for method, fields, error in (
        ("UserRevokeRole", {"role": "some"}, errors.PERMISSION_DENIED),
        ("UserChangePassword", {"password": "new"}, errors.INVALID_AUTH_TOKEN),
    ):
        put = asyncio.create_task(failure_of(_put(stage, follower)))
        send = await _next_proposal(stage, follower)
        await _change(stage, leader, method, name="somebody", **fields)
        send()
        assert await put == error.message
        await _change(stage, leader, "UserGrantRole", user="somebody", role="some")
    assert await stage.revision(leader) == before


async def an_outdated_write_whose_cancellation_is_cut_off_overwrites_nothing(stage: Stage) -> None:
    leader, follower = await _leader_and_follower(stage)
    put = Stream(stage.around, follower.client_address, KV + "Put", (), PutRequest(key=KEY, value=b"old"))
    send = await _next_proposal(stage, follower)
    await _change(stage, leader, "RoleAdd", name="other")
    follower.stall_applying()
    await stage.put(leader, b"the entry that stalls")
    send()
    await asyncio.sleep(0.05)
    links = stage.cut_off(follower)
    stage.cluster.network.cut([(CLIENTS, follower.name)])
    put.close()
    await stage.put(leader, KEY, b"new")
    await stage.until(lambda: follower.member.stranding.is_cut_off, "it is not cut off")
    await asyncio.sleep(0.2)
    stage.heal(follower, links)
    follower.apply_again()
    await asyncio.sleep(3.0)
    assert (await stage.get(leader, KEY)).value == b"new"


SCHEDULES = (
    Schedule(changes_without_a_pause_fail_no_write),
    Schedule(a_later_write_waits_for_an_outdated_one),
    Schedule(an_outdated_write_that_is_overtaken_is_refused),
    Schedule(an_outdated_write_fails_like_a_new_one),
    Schedule(an_outdated_write_whose_cancellation_is_cut_off_overwrites_nothing),
)
