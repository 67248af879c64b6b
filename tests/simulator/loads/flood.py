"""A greedy client: bursts of puts, lists and watches on one connection, many of them given up or not read.
Beside it, a check of the bounds, and that a call which is read gets on beside those that are not.

The bytes are counted on the wire, in the log and on the disk. A member's own account can only add to them.
It is the only one of what jobs keep, and of proposals that are not bound.

That light clients are served meanwhile is checked by `availability`.
"""

from __future__ import annotations

import asyncio
import struct
from contextlib import suppress
from pathlib import Path

from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.member.flow import memory_shares, response_budget
from pyetcd.member.member import Member
from pyetcd.member.replication import window
from pyetcd.member.replication.proposal_queue import ENTRY_BYTES
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse, RangeRequest, RequestOp, TxnRequest, WatchRequest
from tests.clusters.history import Violation
from tests.simulator.checks.witness import Witness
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
WINDOW_SHARE = 1 / 32  # of the memory budget
LOST_HEARTBEATS = 9  # for which a follower surely counts what it has forwarded
BOLT_META = struct.Struct("<24xI28xQ")  # of a meta page: the size of a page, and the number of pages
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
                    check_pipeline(machine.name, machine.member, self._cluster.witnesses.of[machine.name])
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
                put_bytes = self._cluster.witnesses.of[machine.name].put_bytes  # the file may lack the latest
                largest = max(largest, _database_bytes(machine) + put_bytes)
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


def _database_bytes(machine: Machine) -> int:
    """Return the size that the meta pages on its disk give, or 0 if its data has been moved aside."""
    with suppress(FileNotFoundError), Path(machine.data_dir, "member/snap/db").open("rb") as file:
        page_bytes, pages = BOLT_META.unpack(file.read(BOLT_META.size))
        file.seek(page_bytes)
        return page_bytes * max(pages, BOLT_META.unpack(file.read(BOLT_META.size))[1])
    return 0


def check_pipeline(name: str, member: Member, witness: Witness) -> None:
    """Applying the entries of earlier terms makes room in a leader's window, though they have taken none."""
    node, config = member.consensus.node, member.config
    if node.is_leader:
        used = max(witness.unapplied_bytes() - witness.inherited_bytes, node.unapplied_bytes)
    else:
        forwarded = witness.forwarded_bytes(LOST_HEARTBEATS * config.heartbeat_interval_ms / 1000)
        used = max(forwarded, member.consensus._window.used_bytes)
    share = min(int(WINDOW_SHARE * config.effective_memory_budget_bytes), memory_shares.WINDOW_BYTES_MAX)
    widest = max(share, window.WINDOW_BYTES)
    most = widest + window.WINDOW_BYTES + config.max_request_bytes + ENTRY_BYTES + UNQUEUED_BYTES
    if used > most:
        raise Violation(f"{name} has {used} bytes in raft's pipeline, and may have {most}")


def _check_responses(name: str, member: Member, meta: Meta, largest_bytes: int) -> None:
    """Beyond its room, a connection may hold what two turns have read, and one response that went alone."""
    budget = member.responses
    if budget.wire is None:  # it is starting again
        return
    held = budget.wire.unsent_bytes(meta) + budget.kept_by(meta)
    share = int(memory_shares.RESPONSE_SHARE * member.config.effective_memory_budget_bytes)
    room = max(share, response_budget.LIGHT_BYTES)
    most = room + 2 * response_budget.TURN_BYTES + 3 * largest_bytes
    if held > most:
        raise Violation(f"{name} holds {held} bytes of responses for one connection, and may hold {most}")
