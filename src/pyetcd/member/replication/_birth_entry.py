"""Finds the entry that gives an incarnation its birth (`cluster.incarnation`) before it is applied."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pyetcd._native import FAILURES
from pyetcd.member.applying.state import decode
from pyetcd.proto.membership_pb2 import ClusterMemberAttrSetRequest
from pyetcd.raft import Entry, Message, Node


def birth_entry(entries: Iterable[Entry]) -> Entry | None:
    """Return the first entry that publishes a member."""
    return next(filter(_publishes, entries), None)


def agreed_entries(node: Node, applied: int, append: Message) -> Iterator[Entry]:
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
