"""Asserts the rules for repeated writes at every step, in every run.

* No request is applied at two places of the log.
* A member sends a bound proposal only while its caller waits.
* A bound proposal never reaches a process without the gate SeamlessFailover, which stands for Go etcd here.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.member import Member
from pyetcd.member.requests import _header_of
from pyetcd.raft import Entry, Message

ID_BYTES_MIN = 5  # the entries of `stray_messages` have a shorter header or none, and do repeat


class RequestRules:
    """The rules for the members of one `Cluster`."""

    def __init__(self) -> None:
        self._applied_at: dict[tuple[bytes, int], int] = {}  # the index, by a request's header and hash

    def watch(self, member: Member, fail: Callable[[str], None]) -> None:
        """Check a member from now on. Call it before it starts."""
        consensus, peers = member.consensus, member.peers
        apply, send, forward = consensus._apply, consensus._send, peers._forward

        def applying(entry: Entry) -> bool:
            header = _header_of(entry.data)
            if len(header) >= ID_BYTES_MIN:
                first = self._applied_at.setdefault((header, hash(entry.data)), entry.index)
                if first != entry.index:
                    fail(f"applies a request twice, at {first} and {entry.index}")
            return apply(entry)

        def sending(messages: list[Message]) -> None:
            entries = [entry for each in messages if each.is_bound_proposal for entry in each.entries]
            is_prompt = not consensus.node.restoring_index  # saving a snapshot holds raft's messages back
            if is_prompt and any(member._waiters.find(entry.data) is None for entry in entries):
                fail("proposes a write whose caller has gone")
            send(messages)

        def receiving(proposal: Message) -> None:
            if proposal.is_bound_proposal and not member.config.feature("SeamlessFailover"):
                fail("gets a bound proposal, though it has not announced support")
            forward(proposal)

        consensus._apply, consensus._send, peers._forward = applying, sending, receiving
