"""Members that the test drives step by step, for tests that dictate the contents of the log.

* `fed` gives a whole member whose leader is the test. Every fed member is the same member of the same
  cluster, so two of them can differ only in how they applied the log.
* `bare` gives the raft node, log and database without a `Member` or a loop. Nothing is proposed or written
  unless the test causes it, so a test can leave a data directory in an exact state.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from google.protobuf.message import Message as Request

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.member import Member
from pyetcd.proto.plain_put import plain_put_of_entry
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.proto.splice import field_bytes, field_varint, varint
from pyetcd.raft import Entry, InvalidMessage, Message, MessageType, Snapshot
from pyetcd.raft.codec import conf_change_of
from pyetcd.store.auth.caller import Caller
from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM, Beginning
from pyetcd.store.mvcc.answer import Answer, finish
from tests.member.member_seams import Network, UnsyncedFiles
from tests.member.whole_members import KINDS, configured, opened, running
from tests.support.direct_storage import close_now

NAMES = ("m1", "m2", "m3")
URLS = tuple(f"http://127.0.0.1:{port}" for port in (3380, 3381, 3382))
TERM = BOOTSTRAP_TERM + 1


def fed_config(directory: Path, **settings: object) -> ServerConfig:
    cluster = ",".join(f"{name}={url}" for name, url in zip(NAMES, URLS, strict=True))
    patient = {"heartbeat_interval_ms": 100, "election_timeout_ms": 1000}  # a tick does nothing here
    return configured(directory, **{"name": NAMES[0], "initial_cluster": cluster, **patient, **settings})


@dataclass(frozen=True, slots=True)
class Step:
    """A log entry and the request it encodes."""

    entry: Entry
    request: Request | None = None  # None: a membership change, or a new leader's empty entry
    caller: Caller | None = None


@dataclass
class Log:
    """The leader's entries after the bootstrap entries."""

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
    """Return the keys of each lease, by lease ID."""
    lessor = member.leases.lessor
    return {id: sorted(lessor.lookup(id).keys) for id in sorted(finish(lessor.ids_by_expiry()))}


class FedMember:
    """`answers` holds the responses to this member's clients, by entry index."""

    def __init__(self, member: Member, log: Log) -> None:
        self.member = member
        self.answers: dict[int, Answer | Exception] = {}
        self.log = log
        member._request_ids._prefix = 0  # IDs of requests are the indexes of their entries
        (self._leader,) = (other.id for other in member.cluster.list() if other.peer_urls == URLS[1:2])

    async def feed(self, upto: int | None = None, *, is_asked: bool = True, turns: int | None = None) -> None:
        """Deliver the log up to `upto` as committed. With `is_asked`, local clients wait for the responses.
        Then run `turns` turns of the loop, or by default until the entries are applied."""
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
        """Wait until all background work is done."""
        while len(self.member.jobs):
            await asyncio.sleep(0)
        await self.member.store.compacted()

    async def snapshot(self) -> tuple[Snapshot, bytes]:
        """Return a snapshot of the current state, and its database."""
        backend = self.member.backend
        await backend.commit()
        pinned = backend.pin()
        try:
            return self.member.peers._outgoing._snapshot_of(pinned), pinned.read(0, pinned.size)
        finally:
            pinned.close()

    async def install(self, snapshot: Snapshot, database: bytes) -> None:
        """Deliver a snapshot and wait until it is applied."""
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
    """Start a member to feed `log` to. See `running` for `failures`."""
    config = fed_config(directory, **settings)
    async with running(Network(), config, UnsyncedFiles(), failures=failures) as member:
        while not member.cluster.members:
            await asyncio.sleep(0)
        yield FedMember(member, log)


def bare(
    config: ServerConfig, cluster: Beginning | None = None, files: UnsyncedFiles | None = None
) -> BareMember:
    """Open a data directory, or create it."""
    return BareMember(opened(config, files or UnsyncedFiles(), beginning=cluster))


class BareMember:
    """Handles raft's output synchronously. `applied` collects the data of normal entries."""

    def __init__(self, opened: Opened) -> None:
        self.opened = opened
        self.applied: list[bytes] = []
        opened.backend.before_commit = opened.position.save

    def turn(self, members: Sequence[BareMember]) -> bool:
        """Handle one `Ready`. Return False if there was none."""
        opened = self.opened
        ready = opened.node.ready()
        if ready is None:
            return False
        messages = list(ready.messages)
        if ready.wants_append():
            opened.wal.save(ready.hard_state, ready.entries, ready.must_sync)
            opened.storage.append(ready.entries)
            messages += opened.node.stable(ready)
        for entry in ready.committed:
            if entry.index > opened.position.index:
                opened.position.index, opened.position.term = entry.index, entry.term
                if entry.type:
                    change = ConfChange.FromString(entry.data)
                    opened.cluster.validate(change)
                    opened.position.conf_state = opened.node.apply_conf_change(conf_change_of(entry))
                    opened.cluster.apply(change)
                elif entry.data:
                    self.applied.append(entry.data)
            opened.node.applied(entry.index)
        by_id = {member.opened.member_id: member for member in members}
        for message in messages:
            if message.to in by_id:
                with contextlib.suppress(InvalidMessage):  # the sender was removed
                    by_id[message.to].opened.node.step(message)
        return True

    def stop(self, *, keep: bool = True) -> None:
        """With `keep` the database is committed first."""
        self.opened.wal.write_held()
        if keep:
            close_now(self.opened.backend)
        else:
            self.opened.backend.discard()
        self.opened.wal.close()


def settle(members: Sequence[BareMember], rounds: int = 1000) -> None:
    """Run turns until no member has work left."""
    for _ in range(rounds):
        if sum(member.turn(members) for member in members) == 0:
            return
    raise AssertionError("the members do not come to rest")


def elect(members: Sequence[BareMember], first: int = 0) -> BareMember:
    """Tick the member at index `first` until it wins an election."""
    settle(members)
    node = members[first].opened.node
    for _ in range(200):
        node.tick()
        settle(members)
        if node.is_leader:
            return members[first]
    raise AssertionError("no leader")
