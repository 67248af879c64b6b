"""Compares a peer's `Incarnation.founding_hash` with a log whose founding entry is not applied yet.

A member whose log lacks that entry can only follow the peer. It is no current leader or candidate of the
peer's cluster, because the entry is committed there.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from pyetcd._native import FAILURES
from pyetcd.member.applying.state import decode
from pyetcd.proto.membership_pb2 import ClusterMemberAttrSetRequest
from pyetcd.raft import Entry, Message, MessageType, Node
from pyetcd.store.cluster.incarnation import Incarnation

# With MsgApp, these let a peer lead this member, and bring it the founding entry.
_FOR_A_FOLLOWER: Final = frozenset(
    (MessageType.MsgPreVote, MessageType.MsgVote, MessageType.MsgHeartbeat, MessageType.MsgSnap)
)


def fits_log(message: Message, own: Incarnation, theirs: Incarnation, node: Node, applied: int) -> bool:
    """Return whether raft may get this message. A MsgApp that does not fit proves a conflict."""
    if message.type in _FOR_A_FOLLOWER:
        return True
    if message.type is not MessageType.MsgApp:
        entry = _founding_entry(node.entries_after(applied))
        return entry is not None and own.founded_by(entry.data) == theirs
    entry = _founding_entry(_agreed_entries(node, applied, message))
    return entry is None or own.founded_by(entry.data) == theirs


def _founding_entry(entries: Iterable[Entry]) -> Entry | None:
    """Return the first entry that publishes a member."""
    return next(filter(_publishes, entries), None)


def _agreed_entries(node: Node, applied: int, append: Message) -> Iterator[Entry]:
    """Yield the entries after `applied` that raft would take for the leader's, if it got this MsgApp.

    Raft compares only indexes and terms. Where those match, it keeps its own entries.
    """
    if not node.has_entry(append.index, append.log_term):
        return
    new = [entry for entry in append.entries if not node.has_entry(entry.index, entry.term)]
    last_kept = append.index + len(append.entries) - len(new)
    yield from (entry for entry in node.entries_after(applied) if entry.index <= last_kept)
    yield from new


def _publishes(entry: Entry) -> bool:
    if entry.type or not entry.data:
        return False
    try:
        request = decode(entry.data).request
    except FAILURES:  # applying it reports that
        return False
    return isinstance(request, ClusterMemberAttrSetRequest) and bool(request.member_attributes.client_urls)
