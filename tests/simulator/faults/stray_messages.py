"""Posts raft messages that no correct member sends. Each must be refused, and change nothing.

They come in the name of a real member, as from one with a bug. It also proposes entries that are no request,
which get into the log and must be applied as nothing. The other checks notice any effect.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd._native import RESPONSE
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.raft import ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata
from pyetcd.raft.codec import encode_message
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import Member
from tests.clusters.history import Violation
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import PEER_PORT, Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Server, Wake

M = MessageType
NOBODY = 0xBAD
NO_REQUESTS = (
    b"\xff",
    b"\xa2\x06\x02\x08\x01",  # only a header
    b"\x08\x01\x12\x03PUT\x1a\x04/1/k\x22\x01v",  # of the v2 API
    b"\x08\x01\x12\x03PUT\x1a\x0a/0/version\x22\x053.0.0",
)


def _invalid(to: int, sender: int, term: int) -> Sequence[Message]:
    def message(type: MessageType, **fields: object) -> Message:
        return Message(type, **{"to": to, "from_": sender, "term": term, **fields})

    def proposal(*entries: tuple[int, bytes]) -> Message:
        return message(M.MsgProp, term=0, entries=[Entry(0, 0, kind, data) for kind, data in entries])

    def snapshot(of_term: int, state: ConfState) -> Message:
        return message(M.MsgSnap, snapshot=Snapshot(SnapshotMetadata(1 << 40, of_term, state), b""))

    return (
        message(M.MsgHup),
        message(M.MsgHeartbeat, term=0),
        message(M.MsgHeartbeat, term=1 << 62),
        message(M.MsgHeartbeat, to=NOBODY, vote=sender),
        message(M.MsgHeartbeatResp, context=b"odd"),
        message(M.MsgReadIndex, term=0),
        message(M.MsgApp, index=5, log_term=1, entries=[Entry(term, 9, 0, b"gap")]),
        message(M.MsgSnap),
        snapshot(term + 1, ConfState(voters=(to,))),
        snapshot(term, ConfState(learners=(to,))),
        snapshot(term, ConfState(voters=(to, sender), learners=(sender,))),
        proposal(),
        proposal((0, b"")),
        proposal((1, b"\xff")),
        proposal((2, b"")),
        proposal((1, changes.add(1, Member(NOBODY, ("nowhere",)), 1))),
    )


class _Posted:
    def __init__(self, body: bytes, target: Machine) -> None:
        self.body = body
        self._target = target
        self._reader = target.member
        if self._reader is not None and self._reader.peers._amnesia.is_in_doubt:
            self._reader = None

    def was_read(self) -> bool:
        """A member that may have lost its data drops messages unread. So may one that has just restarted."""
        return self._reader is not None and self._reader is self._target.member


class Strays:
    """Posts until `is_stopped` is set. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._cluster = cluster
        self._random = around.chance
        self._wire = Server(around, Wake(around), [], None)
        self._posted: dict[int, _Posted] = {}  # by call
        self.is_stopped = False

    async def run(self) -> None:
        while not self.is_stopped:
            await asyncio.sleep(self._random.random() / 2)
            self._post()
            for kind, call, _, response, _ in self._wire.drain(100):
                posted = self._posted.pop(call, None)
                if posted is not None and kind == RESPONSE and response.status < 400 and posted.was_read():
                    raise Violation(f"an invalid raft message is accepted: {posted.body!r}")

    def _post(self) -> None:
        target, source = (self._random.choice(self._cluster.machines) for _ in range(2))
        member = target.member
        if member is None or source is target or not source.member_id:
            return
        term = member.consensus.node.term + 1
        body = encode_message(self._random.choice(_invalid(member.id, source.member_id, term)))
        if self._random.random() < 0.5:
            body = self._garbled(source.member_id, term)
        if is_proposal := self._random.random() < 0.1:
            entries = [Entry(0, 0, 0, self._random.choice(NO_REQUESTS))]
            body = encode_message(Message(M.MsgProp, to=member.id, from_=source.member_id, entries=entries))
            self._cluster.journal.has_odd_entries = True
        headers = (
            ("X-Server-From", f"{source.member_id:x}"),
            ("X-Server-Version", SERVER_VERSION),
            ("X-Min-Cluster-Version", "3.0.0"),
            ("X-Etcd-Cluster-ID", f"{member.cluster_id:x}"),
        )
        call = self._wire.dial(f"{target.name}:{PEER_PORT}", "POST", "/raft", headers, body, timeout=2.0)
        if not is_proposal:
            self._posted[call] = _Posted(body, target)

    def _garbled(self, sender: int, term: int) -> bytes:
        """An append that is cut off or has a wrong byte. In case it parses, it is addressed to nobody."""
        entries = [Entry(term, 2, 0, b"data")]
        data = bytearray(
            encode_message(Message(M.MsgApp, to=NOBODY, from_=sender, term=term, entries=entries))
        )
        at = self._random.randrange(1, len(data))
        if self._random.random() < 0.3:
            return bytes(data[:at])
        data[at] = self._random.choice((0x00, 0x08, 0x7F, 0xFF))
        return bytes(data)
