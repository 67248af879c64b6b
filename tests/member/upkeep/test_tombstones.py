"""After the deletion of many small keys, each way out of the alarm NOSPACE ends with a small file."""

from __future__ import annotations

import asyncio
import random
import time
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.member.applying.quota import cost_of
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    NOSPACE,
    AlarmRequest,
    AuthEnableRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.server.autopilot.pilot import Autopilot
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import KINDS, ask, content, put, until, voting

QUOTA = 400_000
SMALL = QUOTA // 4


async def fill_and_delete(member: Member) -> int:
    """Write keys whose tombstones alone exceed the quota. Return the revision that has deleted them."""
    await put(member, b"kept", b"value")
    puts = [RequestOp(request_put=PutRequest(key=b"/seen/%0366d" % number)) for number in range(1100)]
    await ask(member, TxnRequest(success=puts))
    await member.backend.commit()
    await member.writes.send_alarm(
        AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=member.id, alarm=NOSPACE)
    )
    return (await ask(member, DeleteRangeRequest(key=b"/seen/", range_end=b"/seen0"))).revision


@pytest.mark.parametrize(("flag", "count"), [("auto_disarm", 1), ("auto_disarm", 3), ("autopilot", 1)])
def test_members_free_the_tombstones_and_no_other_history(tmp_path: Path, flag: str, count: int) -> None:
    async def scenario() -> None:
        async with voting(tmp_path, count, quota_backend_bytes=QUOTA, **{flag: True}) as voters:
            leader = await voters.led()
            deletion = await fill_and_delete(leader)
            await ask(leader, AuthUserAddRequest(name="root", options={"no_password": True}))
            await ask(leader, AuthUserGrantRoleRequest(user="root", role="root"))
            await ask(leader, AuthEnableRequest())
            for member in voters:
                pilot = Autopilot(member.config, UnsyncedFiles(), time.time, random.Random(1))
                pilot.export(mock.Mock())
                pilot.start(member, mock.Mock(), mock.Mock())
                await member.writes.send_alarm(
                    AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=member.id, alarm=NOSPACE)
                )
            if flag == "auto_disarm":
                await asyncio.sleep(3)
                assert (leader.store.compact_revision, leader.store.revision) == (-1, deletion)
                await ask(leader, CompactionRequest(revision=deletion))
            await until(
                lambda: all(each.backend.size_bytes < SMALL and not each.alarms.no_space for each in voters)
            )
            assert [kv.key for kv in content(leader)] == [b"kept"]
            assert leader.store.compact_revision == deletion + 1

    virtual_time.run(scenario())


def test_tombstones_beyond_the_quota_leave_room_for_one_revision(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with voting(tmp_path, 1, quota_backend_bytes=QUOTA) as voters:
            member, request = await voters.led(), PutRequest(key=b"greeting")

            async def put_as_a_client() -> None:
                await member.writes.request(
                    KINDS["PutRequest"], request.SerializeToString(), request, cost_of(request)
                )

            await ask(member, CompactionRequest(revision=await fill_and_delete(member)))
            await member.upkeep.used_bytes()
            await member.upkeep.defragment()
            assert member.backend.size_bytes > QUOTA
            await member.writes.send_alarm(
                AlarmRequest(action=AlarmRequest.DEACTIVATE, memberID=member.id, alarm=NOSPACE)
            )
            assert not member.quota.has_room(1)  # as for the log that a returning follower would replay
            assert not member.quota.fits(LeaseGrantRequest(TTL=60))  # grants make no revision, so never end
            await put_as_a_client()
            with pytest.raises(errors.NO_SPACE):
                await put_as_a_client()

    virtual_time.run(scenario())
