"""Members that apply the same log, each in its own way. The test is their leader, and hands them its entries.

All of them are the same member of a cluster of three, each in a world of its own. So whatever they differ in
lies in how they have applied the log, not in what it says.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from google.protobuf.message import Message as Request
from two_members import Between, running
from whole_member import UnsyncedFiles, configured

from pyetcd.auth.caller import Caller
from pyetcd.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.member.config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.mvcc.answer import Answer, finish
from pyetcd.proto.plain_put import plain_put_of_entry
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.splice import field_bytes, field_varint, varint
from pyetcd.raft import Entry, Message, MessageType, Snapshot

NAMES = ("m1", "m2", "m3")
URLS = tuple(f"http://127.0.0.1:{port}" for port in (3380, 3381, 3382))
TERM = BOOTSTRAP_TERM + 1
KINDS = {
    field.message_type.name: field.number
    for field in InternalRaftRequest.DESCRIPTOR.fields
    if field.message_type is not None
}


def fed_config(directory: Path, **settings: object) -> ServerConfig:
    cluster = ",".join(f"{name}={url}" for name, url in zip(NAMES, URLS, strict=True))
    patient = {"heartbeat_interval_ms": 100, "election_timeout_ms": 1000}  # a tick does nothing here
    return configured(directory, **{"name": NAMES[0], "initial_cluster": cluster, **patient, **settings})


@dataclass(frozen=True, slots=True)
class Step:
    """An entry of the log, and what it was made of."""

    entry: Entry
    request: Request | None = None  # None: a change of members, or what a leader begins its term with
    caller: Caller | None = None


@dataclass
class Log:
    """What the leader has put into its log behind the entries with which the members begin."""

    steps: list[Step] = field(default_factory=list)

    @property
    def last(self) -> int:
        return len(NAMES) + len(self.steps)

    def ask(self, request: Request, caller: Caller | None = None) -> int:
        """Add a client's request. Returns the index of its entry."""
        index = self.last + 1
        header = field_varint(1, index) + (caller.encoded if caller is not None else b"")
        inner = field_bytes(KINDS[request.DESCRIPTOR.name], request.SerializeToString())
        data = field_bytes(InternalRaftRequest.HEADER_FIELD_NUMBER, header) + inner
        self.steps.append(Step(Entry(TERM, index, 0, data), request, caller))
        return index

    def add(self, data: bytes, type: int = 0) -> int:
        """Add an entry that is no client's request."""
        self.steps.append(Step(Entry(TERM, self.last + 1, type, data)))
        return self.last

    def between(self, after: int, upto: int) -> list[Step]:
        return self.steps[after - len(NAMES) : upto - len(NAMES)]


def leases_of(member: Member) -> dict[int, list[bytes]]:
    """Their keys by ID."""
    lessor = member.leases.lessor
    return {id: sorted(lessor.lookup(id).keys) for id in sorted(finish(lessor.ids_by_expiry()))}


class FedMember:
    """`answers`: what clients of this member were told, by the index of the entry."""

    def __init__(self, member: Member, log: Log) -> None:
        self.member = member
        self.answers: dict[int, Answer | Exception] = {}
        self.log = log
        member._request_ids._prefix = 0  # IDs of requests are the indexes of their entries
        (self._leader,) = (other.id for other in member.cluster.list() if other.peer_urls == URLS[1:2])

    async def feed(self, upto: int | None = None, *, is_asked: bool = True, turns: int | None = None) -> None:
        """Hand over the log up to `upto`, all of it committed. `is_asked`: clients of this member wait for
        the answers. `turns` of the loop pass then; None: as many as it takes to apply it.
        """
        upto = self.log.last if upto is None else upto
        after = self.member.consensus.node.last_index
        steps = self.log.between(after, upto)
        if is_asked:
            for step in steps:
                self.wait_for(step)
        message = Message(
            MessageType.MsgApp,
            to=self.member.id,
            from_=self._leader,
            term=TERM,
            log_term=TERM if after > len(NAMES) else BOOTSTRAP_TERM,
            index=after,
            entries=[step.entry for step in steps],
            commit=upto,
        )
        self.member.peers.process(message)
        self.member.turn.run()
        while turns is None and self.member.applied_index < upto:
            await asyncio.sleep(0)
        for _ in range(turns or 0):
            await asyncio.sleep(0)

    async def rest(self) -> None:
        """Until all work in the background is done."""
        while len(self.member.jobs):
            await asyncio.sleep(0)
        await self.member.store.compacted()

    async def snapshot(self) -> tuple[Snapshot, bytes]:
        """What another member needs to go on from here without the log before."""
        backend = self.member.backend
        await backend.commit()
        pinned = backend.pin()
        try:
            return self.member.peers._outgoing._snapshot_of(pinned), pinned.read(0, pinned.size)
        finally:
            pinned.close()

    async def install(self, snapshot: Snapshot, database: bytes) -> None:
        """Hand over a snapshot in the place of the log."""
        member = self.member
        message = Message(MessageType.MsgSnap, member.id, self._leader, TERM, snapshot=snapshot)
        sink = member.peers.receive_snapshot(message)
        await sink.write(database)
        await sink.finish()
        member.peers.process(message)
        member.turn.run()
        while member.applied_index < snapshot.index:
            await asyncio.sleep(0)

    def wait_for(self, step: Step) -> None:
        """Have a client wait for this entry."""
        if step.request is None:
            return
        index, request, data = step.entry.index, step.request, step.entry.data
        kind, payload = KINDS[request.DESCRIPTOR.name], request.SerializeToString()
        now, tag = asyncio.get_running_loop().time(), varint(kind << 3 | 2)
        self.member._request_ids._suffix = index - 1
        read = plain_put_of_entry(data) or request
        proposed = self.member._waiters.add(kind, tag, payload, read, self._answered, index, now, step.caller)
        assert proposed == data, "a member would propose the same"

    def _answered(self, index: int, answer: Answer | None, error: Exception | None) -> None:
        assert index not in self.answers, "answered once"
        result = answer if answer is not None else error
        assert result is not None, "a request ends with an answer or an error"
        self.answers[index] = result


@asynccontextmanager
async def fed(
    directory: Path, log: Log, failures: list[BaseException] | None = None, **settings: object
) -> AsyncIterator[FedMember]:
    """A member that is there to be fed this log. Failures that are not asked for must not be."""
    config = fed_config(directory, **settings)
    async with running(Between(), config, UnsyncedFiles(), failures=failures) as member:
        while not member.cluster.members:
            await asyncio.sleep(0)
        yield FedMember(member, log)
