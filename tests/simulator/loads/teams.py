"""Changes the stored limits of two prefixes, and checks that each member enforces what it holds.

The truth is what a serializable read of the member shows. A *probe* is a transaction whose condition fails:
it costs what its put would, and changes nothing. So the very byte at which a quota refuses can be checked.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from contextlib import suppress

from google.protobuf.message import Message

from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.kv_pb2 import KeyValue
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, may_have_happened, unary
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

KV = "/etcdserverpb.KV/"
TEAM, TEAM_END, PACED = b"team/", b"team0", b"paced/"
QUOTA, RATE = b".pyetcd/limits/live-bytes/" + TEAM, b".pyetcd/limits/written-bytes-per-second/" + PACED
LOOKS, LOOK_SECONDS = 11, 0.2  # together the two seconds after which a change holds
FULL, TOO_FAST = "database space exceeded", "too many requests of this prefix"


class Teams:
    """Runs until `is_stopped` is set. `run` raises Violation. `judged` counts the complete judgements."""

    def __init__(self, around: Surroundings, members: Sequence[Machine]) -> None:
        self._around = around
        self._members = members
        self._random = around.chance
        self._unsettled: set[int] = set()  # the IDs of member objects at which a write may still claim room
        self.judged = 0
        self.is_stopped = False

    async def run(self) -> None:
        while not self.is_stopped:
            await asyncio.sleep(self._random.random())
            for _ in range(4):
                with suppress(CallFailed):
                    await self._write(self._random.choice(self._members), self._change())
            with suppress(CallFailed):
                await self.judge(self._random.choice(self._members))

    def _change(self) -> Message:
        choice = self._random
        key = TEAM + b"%d" % choice.randrange(8)
        limit = json.dumps({"max": choice.randrange(200, 2000), "count_only": choice.random() < 0.15})
        return choice.choices(
            (
                rpc.PutRequest(key=key, value=bytes(choice.randrange(400))),
                rpc.DeleteRangeRequest(key=key, range_end=choice.choice((b"", TEAM_END))),
                rpc.PutRequest(key=choice.choice((QUOTA, QUOTA, RATE)), value=limit.encode()),
                rpc.DeleteRangeRequest(key=choice.choice((QUOTA, RATE))),
            ),
            weights=(8, 2, 6, 1),
        )[0]

    async def _write(self, machine: Machine, request: Message) -> None:
        name, asked = request.DESCRIPTOR.name.removesuffix("Request"), id(machine.member)
        try:
            answer = getattr(rpc, f"{name}Response")
            await unary(self._around, machine.client_address, KV + name, request, answer, 1.0)
        except CallFailed as error:
            if may_have_happened(error):
                self._unsettled |= {asked, id(machine.member)}
            raise

    async def judge(self, machine: Machine) -> None:
        """Probe a member whose keys have been the same for two seconds, in which it has answered promptly."""
        seen = await self._look(machine)
        for _ in range(LOOKS):
            await asyncio.sleep(LOOK_SECONDS)
            if seen is None or await self._look(machine) != seen:
                return
        assert seen is not None
        _, has_users, kvs = seen
        limits = {kv.key: json.loads(kv.value) for kv in kvs if kv.key in (QUOTA, RATE)}
        binding = {key: one["max"] for key, one in limits.items() if not (one["count_only"] or has_users)}
        held = sum(len(kv.key) + len(kv.value) for kv in kvs if kv.key.startswith(TEAM))
        room, smallest = binding.get(QUOTA, 5000) - held, len(TEAM + b"p")
        wrong = []
        if QUOTA in binding and not await self._probe(machine, TEAM, max(room + 1, smallest)):
            wrong.append(f"takes more than the {room} bytes that its quota leaves")
        if room >= smallest and FULL in await self._probe(machine, TEAM, room) and self._has_space(machine):
            wrong.append(f"refuses {room} bytes that fit")
        began, size = self._around.world.now, binding.get(RATE, 2000)
        errors = [await self._probe(machine, PACED, size) for _ in range(2)]
        if RATE in binding and not any(errors) and self._around.world.now < began + 0.5:
            wrong.append(f"takes twice its rate of {size} bytes at once")
        if RATE not in binding and any(TOO_FAST in error for error in errors):
            wrong.append("enforces a rate that it does not hold")
        if await self._look(machine) == seen:
            self.judged += 1
            if wrong:
                raise Violation(f"at {self._around.world.now:.3f} {machine.name} {wrong[0]}: {limits}")

    def _has_space(self, machine: Machine) -> bool:
        """Return whether only the prefix's keys can explain that a member finds no space."""
        member = machine.member
        if member is None or member.alarms.no_space or id(member) in self._unsettled:
            return False
        return all(each.own_settings.get("quota_backend_bytes", 0) <= 0 for each in self._members)

    async def _look(self, machine: Machine) -> tuple[int, bool, list[KeyValue]] | None:
        """Return the ID of the member's index, which a start or a snapshot changes, whether its clients are
        root, and its keys. Return None while it may have to wait for its disk to measure them."""
        spans = ((QUOTA, b""), (RATE, b""), (TEAM, TEAM_END))
        reads = [rpc.RangeRequest(key=key, range_end=end, serializable=True) for key, end in spans]
        request = rpc.TxnRequest(success=[rpc.RequestOp(request_range=read) for read in reads])
        address = machine.client_address
        answer = await unary(self._around, address, KV + "Txn", request, rpc.TxnResponse, LOOK_SECONDS)
        member = machine.member
        if member is None or member.backend.paging is not None:
            return None
        kvs = [kv for response in answer.responses for kv in response.response_range.kvs]
        return id(member.store.index), member.auth.enabled, kvs

    async def _probe(self, machine: Machine, prefix: bytes, size: int) -> str:
        """Return the error for a put of `size` bytes to a new key, or an empty text."""
        put = rpc.PutRequest(key=prefix + b"p", value=bytes(size - len(prefix) - 1))
        never = rpc.Compare(key=put.key, target=rpc.Compare.VERSION, version=1)
        try:
            await self._write(machine, rpc.TxnRequest(compare=[never], success=[{"request_put": put}]))
        except CallFailed as error:
            return error.message or "failed"
        return ""
