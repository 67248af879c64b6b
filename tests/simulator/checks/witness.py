"""Notes what members are asked on the wire, what they send, and what they apply, for the checks to count.

So no check needs a member's own counters, queues or timers. Noting draws no random number and reads no
member's clock, so it does not change a run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress

from google.protobuf.message import DecodeError

from pyetcd.member.member import Member
from pyetcd.member.peer.lease_batch import LEASE_BATCH, MAY_WAIT, decode_numbers
from pyetcd.member.peer.protocol import LEASES
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest, PutRequest, TxnRequest
from pyetcd.raft import Entry, Message, MessageType
from tests.simulator.world.surroundings import current
from tests.simulator.world.wire import Request, Server

PUT = "/etcdserverpb.KV/Put"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
RECORD_BYTES = 50  # that a stored key has beyond its put


def request_in(entry: Entry) -> InternalRaftRequest:
    """Return an entry's request, or an empty one if it has none."""
    try:
        return InternalRaftRequest.FromString(b"" if entry.type else entry.data)
    except DecodeError:
        return InternalRaftRequest()


def is_bound(message: Message) -> bool:
    return message.type is MessageType.MsgProp and message.term != 0


def renewals_in(request: Request) -> Iterable[int]:
    """Return the leases that a peer's request asks to renew."""
    with suppress(DecodeError):
        if request.target == LEASES:
            return [LeaseKeepAliveRequest.FromString(request.body).ID]
    is_batch = request.target in (LEASE_BATCH, LEASE_BATCH + MAY_WAIT)
    return (is_batch and decode_numbers(request.body)) or ()


def _count_puts(txn: TxnRequest) -> int:
    operations = (*txn.success, *txn.failure)
    return sum(each.HasField("request_put") or _count_puts(each.request_txn) for each in operations)


class Witnesses:
    """The witnesses of one `Cluster`, and what they have seen together."""

    def __init__(self) -> None:
        self.of: dict[str, Witness] = {}  # of each machine's latest member, by the machine's name
        self.put_at: dict[bytes, int] = {}  # by key: the index of its first plain put
        self.lease_seconds: dict[int, int] = {}  # by ID: the longest TTL that an entry has asked for
        self.lease_asked_at: dict[int, float] = {}  # by ID: when a member last met a grant or a renewal

    def watch(self, member: Member) -> Witness:
        """Witness a member from now on. Call it in its process, before it starts."""
        witness = self.of[current().name] = Witness(member, self)
        return witness


class Witness:
    """Of one start of a member. It puts itself between the member's parts."""

    def __init__(self, member: Member, together: Witnesses) -> None:
        self.applied = 0  # the last entry that it has surely applied in full
        self.applied_term = 0  # of that entry
        self.put_bytes = 0  # the most that its entries have added to the keys
        self.inherited_bytes = 0  # of the entries that it had not applied when it began to lead
        self._together = together
        self._world = current().world
        self._consensus = consensus = member.consensus
        self._puts: dict[int, list[tuple[Server, int]]] = defaultdict(list)  # the calls, by `_mark`
        self._forwarded: dict[bytes, float] = {}  # its bound proposals with their times, the oldest first
        self._led_anew_in = 0  # the turn in which its leader or its role last changed
        self._send, consensus._send = consensus._send, self._sending
        self._apply, consensus._apply = consensus._apply, self._applying
        self._on_leadership, consensus._on_leadership = consensus._on_leadership, self._led_anew
        self._handle, member.transport.handle = member.transport.handle, self._asked_by_peer
        current().on_request = self._asked_by_client

    def is_given_up(self, put: PutRequest) -> bool:
        """Return whether clients have asked it for this put, and it knows that none of them waits."""
        calls = self._puts.get(_mark(put), ())
        return bool(calls) and not any(server.may_serve(call) for server, call in calls)

    def unapplied_bytes(self) -> int:
        """Return the size of the entries that it has not begun to apply. It must lead."""
        consensus = self._consensus
        entries = consensus.node.entries_after(max(consensus.applied_index, consensus.begun_anew_at))
        return sum(len(entry.data) for entry in entries)

    def forwarded_bytes(self, seconds: float) -> int:
        """Return the size of the bound proposals of the last `seconds` that its leader has not passed."""
        return sum(len(data) for data, at in self._forwarded.items() if at > self._world.now - seconds)

    def _asked_by_client(self, server: Server, call: int, method: str, payload: bytes) -> None:
        with suppress(DecodeError):
            if method == PUT:
                self._puts[_mark(PutRequest.FromString(payload))].append((server, call))
            elif method == KEEP_ALIVE:
                self._together.lease_asked_at[LeaseKeepAliveRequest.FromString(payload).ID] = self._world.now

    def _asked_by_peer(self, call: int, request: Request, meta: object) -> bool:
        self._together.lease_asked_at |= dict.fromkeys(renewals_in(request), self._world.now)
        return self._handle(call, request, meta)

    def _led_anew(self) -> None:
        self._forwarded.clear()
        self._led_anew_in = self._world.turns
        if self._consensus.node.is_leader:
            self.inherited_bytes = self.unapplied_bytes()
        self._on_leadership()

    def _sending(self, messages: list[Message]) -> None:
        """A proposal may be older than a change in its turn, or than a snapshot that has held it back."""
        if self._world.turns != self._led_anew_in and not self._consensus.node.restoring_index:
            for message in filter(is_bound, messages):
                self._forwarded |= {entry.data: self._world.now for entry in message.entries}
        self._send(messages)

    def _applying(self, entry: Entry) -> bool:
        request, together = request_in(entry), self._together
        if request.HasField("put"):
            together.put_at.setdefault(request.put.key, entry.index)
        elif request.HasField("lease_grant"):
            lease, seconds = request.lease_grant.ID, request.lease_grant.TTL
            together.lease_seconds[lease] = max(together.lease_seconds.get(lease, 0), seconds)
            together.lease_asked_at[lease] = self._world.now
        if puts := request.HasField("put") + _count_puts(request.txn):
            self.put_bytes += len(entry.data) + RECORD_BYTES * puts
        while entry.data in self._forwarded:  # the earlier ones are applied or lost
            del self._forwarded[next(iter(self._forwarded))]
        is_done = self._apply(entry)
        if is_done:
            self.applied, self.applied_term = entry.index, entry.term
        return is_done


def _mark(put: PutRequest) -> int:
    return hash((put.key, put.value))
