"""A greedy client: bursts of puts, lists and watches on one connection, many of them given up or not read.
Beside it, a check of the bounds, and that a call which is read gets on beside those that are not.

That light clients are served meanwhile is checked by `availability`.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.member import response_budget
from pyetcd.member.member import Member
from pyetcd.member.memory_shares import MemoryShares
from pyetcd.member.replication import window
from pyetcd.member.replication.fair_queue import ENTRY_BYTES
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse, RangeRequest, RequestOp, TxnRequest, WatchRequest
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

BURST_BYTES_MAX = 400_000
POLL_SECONDS = 0.01
STANDSTILL_SECONDS = 5 * response_budget.STALLED_SECONDS
KV = "/etcdserverpb.KV/"
EVERYTHING = RangeRequest(key=b"\0", range_end=b"\0")
READS = (
    (KV + "Range", EVERYTHING),
    (KV + "Range", RangeRequest(key=b"flood")),
    (KV + "Range", RangeRequest(key=b"\0", range_end=b"\0", keys_only=True, serializable=True)),
    (KV + "Range", RangeRequest(key=b"\0", range_end=b"\0", sort_target="VALUE", sort_order="DESCEND")),
    (KV + "Txn", TxnRequest(success=[RequestOp(request_range=EVERYTHING)])),
    (KV + "RangeStream", EVERYTHING),
)
UNQUEUED_BYTES = 16 << 10  # for revocations, checkpoints and changes of members, which do not queue


class Flood:
    """`around` is a machine of its own, so that it has a connection of its own. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster, clients: Surroundings) -> None:
        self._around = around
        self._cluster = cluster
        self._clients = clients  # whose login it borrows
        self.is_stopped = False

    async def run(self) -> None:
        chance = self._around.chance
        while not self.is_stopped:
            await asyncio.sleep(chance.uniform(2.0, 15.0))
            if self._cluster.is_lulled or self.is_stopped:
                continue
            machine = chance.choice(self._cluster.machines)
            await chance.choice((self._write, self._write, self._read, self._read, self._watch))(machine)

    async def _write(self, target: Machine) -> None:
        size = self._around.chance.choice((10, 3000, 20_000))
        count = min(BURST_BYTES_MAX // size, 100)
        burst = asyncio.gather(*(self._put(target.client_address, size) for _ in range(count)))
        while not burst.done():
            await asyncio.sleep(POLL_SECONDS)
            for machine in self._cluster.machines:
                if machine.member is not None:
                    _check_pipeline(machine.name, machine.member)
        burst.result()

    async def _read(self, machine: Machine) -> None:
        chance = self._around.chance
        kinds = chance.sample(READS, chance.choice((1, 1, 3)))
        streams = [self._open(machine, *chance.choice(kinds)) for _ in range(chance.choice((10, 80)))]
        largest = 0  # that a response can have been
        for _ in range(chance.choice((1, 10, 100))):
            await asyncio.sleep(POLL_SECONDS)
            member, meta = machine.member, streams[0].call.meta
            if member is not None and meta is not None:
                counts = member.store.counts  # the file may lack the latest puts
                largest = max(largest, member.backend.size_bytes + counts.put_bytes + 50 * counts.puts)
                _check_responses(machine.name, member, meta, largest)
        if chance.random() < 0.5:
            streams.append(self._open(machine, *chance.choice(READS)))
            await self._check_progress(machine, streams)
        await self._drain(streams)

    async def _check_progress(self, machine: Machine, streams: list[Stream]) -> None:
        """Read the last stream. Until it ends, a sound member sends something on the connection."""
        read, world, member = streams[-1].call, self._around.world, machine.member
        read.resume()
        sent, since = 0, world.now
        while not read.is_over and not self.is_stopped:
            if machine.member is not member or not (machine.is_sound and self._cluster.network.is_sound):
                return
            if (total := sum(stream.call.sent_bytes for stream in streams)) > sent:
                sent, since = total, world.now
            if world.now - since > STANDSTILL_SECONDS * self._cluster.slowness:
                raise Violation(f"a call that is read has stood still at {machine.name} since {since:.3f}")
            await asyncio.sleep(10 * POLL_SECONDS)

    async def _watch(self, machine: Machine) -> None:
        chance = self._around.chance
        oldest = 1 if machine.member is None else max(machine.member.store.compact_revision, 1)
        create = {
            "key": b"\0",
            "range_end": b"\0",
            "start_revision": oldest,
            "prev_kv": chance.random() < 0.5,
        }
        path, request = "/etcdserverpb.Watch/Watch", WatchRequest(create_request=create)
        streams = [self._open(machine, path, request) for _ in range(10)]
        await asyncio.sleep(chance.random())
        await self._drain(streams)

    def _open(self, machine: Machine, path: str, request: Message) -> Stream:
        """Begin a call whose responses are not read."""
        is_unary = path in (KV + "Range", KV + "Txn")
        login = self._clients.metadata
        stream = Stream(self._around, machine.client_address, path, login, request if is_unary else None)
        if not is_unary:
            stream.send(request)
            stream.call.half_close()
        stream.call.pause()
        return stream

    async def _drain(self, streams: list[Stream]) -> None:
        """Read for a moment, perhaps, and then give up."""
        if self._around.chance.random() < 0.7:
            for stream in streams:
                stream.call.resume()
            await asyncio.sleep(0.2)
        for stream in streams:
            stream.close()

    async def _put(self, address: str, size: int) -> None:
        request = PutRequest(key=b"flood", value=bytes(size))
        seconds, login = self._around.chance.choice((0.02, 0.3, 2.0)), self._clients.metadata
        with suppress(CallFailed):
            await unary(self._around, address, KV + "Put", request, PutResponse, seconds, login)


def _check_pipeline(name: str, member: Member) -> None:
    node = member.consensus.node
    used = node.unapplied_bytes if node.is_leader else member.consensus._window.used_bytes
    widest = max(MemoryShares(member.config.effective_memory_budget_bytes).window, window.WINDOW_BYTES)
    most = widest + window.WINDOW_BYTES + member.config.max_request_bytes + ENTRY_BYTES + UNQUEUED_BYTES
    if used > most:
        raise Violation(f"{name} has {used} bytes in raft's pipeline, and may have {most}")


def _check_responses(name: str, member: Member, meta: Meta, largest_bytes: int) -> None:
    """Beyond its room, a connection may hold what two turns have read, and one response that went alone."""
    budget = member.responses
    if budget.wire is None:  # it is starting again
        return
    held = budget.wire.unsent_bytes(meta) + budget.kept_by(meta)
    room = max(budget.size_bytes, response_budget.LIGHT_BYTES)
    most = room + 2 * response_budget.TURN_BYTES + 3 * largest_bytes
    if held > most:
        raise Violation(f"{name} holds {held} bytes of responses for one connection, and may hold {most}")
