"""Asserts the rules for repeated writes at every step, in every run.

* No request is applied at two places of the log.
* A member sends a bound proposal only while its caller waits. For a put, the wire knows that. Other writes
  may be the member's own, so they are only held against its waiters.
* A write that was refused for an old auth revision is taken back only if it has changed no key.
* A bound proposal never reaches a process without the gate SeamlessFailover, which stands for Go etcd here.
* A store is compacted only at a revision that an entry has named. The model of the store relies on that.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.member.member import Member
from pyetcd.member.requests import Waiter
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest
from pyetcd.raft import Entry, Message
from tests.simulator.checks.log_model import FOUNDING_TERM
from tests.simulator.checks.witness import Witness, is_bound, request_in
from tests.simulator.loads.locks import LOCK
from tests.simulator.rare_states import State, enter

ID_MIN = 1 << 21  # the entries of `stray_messages` have a lower ID or none, and do repeat


class RequestRules:
    """The rules for the members of one `Cluster`."""

    def __init__(self) -> None:
        self._applied_at: dict[tuple[int, int], int] = {}  # the index, by a request's ID and hash
        self._compactions: set[int] = set()  # their revisions

    def watch(self, member: Member, witness: Witness, fail: Callable[[str], None]) -> None:
        """Check a member from now on. Call it before it starts."""
        consensus, peers = member.consensus, member.peers
        apply, send, forward = consensus._apply, consensus._send, peers._forward
        take, revision = member._applier.takes_outdated, 0  # that of the store before the present entry
        bound_to: dict[int, int] = {}  # the first term, by a proposal's hash
        is_fresh = consensus.node.last_term <= FOUNDING_TERM  # a restore may have marked it compacted

        def applying(entry: Entry) -> bool:
            nonlocal is_fresh, revision
            request = request_in(entry)
            if request.header.ID >= ID_MIN:
                first = self._applied_at.setdefault((request.header.ID, hash(entry.data)), entry.index)
                if first != entry.index:
                    fail(f"applies a request twice, at {first} and {entry.index}")
            if (compacted := member.store.compact_revision) not in self._compactions:
                if not is_fresh:
                    fail(f"is compacted at {compacted}, which no entry has asked for")
                self._compactions.add(compacted)
            is_fresh = False
            self._note(request)
            revision = member.store.revision
            return apply(entry)

        def taking(waiter: Waiter[Any] | None) -> bool:
            is_taken = take(waiter)
            enter(State.OUTDATED_REPEATED, is_taken)
            if is_taken and member.store.revision != revision:
                fail("repeats a write that has taken effect")
            return is_taken

        def has_no_caller(entry: Entry) -> bool:
            request = request_in(entry)
            is_given_up = request.HasField("put") and witness.is_given_up(request.put)
            return is_given_up or member._waiters.find(entry.data) is None

        def sending(messages: list[Message]) -> None:
            entries = [entry for each in messages if is_bound(each) for entry in each.entries]
            for entry in entries:
                term = consensus.node.term
                enter(State.PROPOSED_AGAIN, bound_to.setdefault(hash(entry.data), term) < term)
            is_prompt = not consensus.node.restoring_index  # saving a snapshot holds raft's messages back
            if is_prompt and any(map(has_no_caller, entries)):
                fail("proposes a write whose caller has gone")
            send(messages)

        def receiving(proposal: Message) -> None:
            if is_bound(proposal) and not member.config.feature("SeamlessFailover"):
                fail("gets a bound proposal, though it has not announced support")
            forward(proposal)

        consensus._apply, consensus._send, peers._forward = applying, sending, receiving
        member._applier.takes_outdated = taking

    def _note(self, request: InternalRaftRequest) -> None:
        if request.HasField("compaction"):
            self._compactions.add(request.compaction.revision)
        elif request.alarm.action == AlarmRequest.ACTIVATE:
            enter(State.QUOTA_REACHED, request.alarm.alarm == NOSPACE)
        elif request.txn.compare and request.txn.compare[0].key.startswith(LOCK):
            enter(State.PLACE_RELEASED, any(each.HasField("request_txn") for each in request.txn.success))
