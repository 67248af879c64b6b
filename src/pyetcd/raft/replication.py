"""Appends to the leader's log and replicates it to the followers."""

from __future__ import annotations

from pyetcd.raft.core import Raft
from pyetcd.raft.errors import Compacted, InvariantBroken, SnapshotTemporarilyUnavailable, StorageError
from pyetcd.raft.progress import PROBE, REPLICATE, Progress
from pyetcd.raft.types import Entry, Message, MessageType, payload_size


def append(raft: Raft, entries: list[Entry], payload_bytes: int) -> bool:
    """Append numbered entries. Return False, without appending, if too many bytes are uncommitted.

    A proposal may exceed the limit if nothing else is pending. Empty entries always pass, because a new
    leader's first entry and the exit from a joint configuration must not wait.
    """
    uncommitted = raft.uncommitted_bytes
    if uncommitted and payload_bytes and uncommitted + payload_bytes > raft.max_uncommitted_bytes:
        raft.logger.warning(
            f"{raft.id:x} appending new entries to log would exceed uncommitted entry size "
            "limit; dropping proposal"
        )
        return False
    raft.uncommitted_bytes = uncommitted + payload_bytes
    last = raft.log.append(entries)
    # The leader acknowledges its own entries like a follower, once they are on disk.
    raft.send(Message(MessageType.MsgAppResp, to=raft.id, index=last))
    return True


def number_and_append(raft: Raft, entries: list[Entry]) -> bool:
    """Give proposed entries our term and the next indexes, and append them."""
    first = raft.log.last_index() + 1
    numbered = [Entry(raft.term, first + i, e.type, e.data) for i, e in enumerate(entries)]
    return append(raft, numbered, payload_size(numbered))


def applied_payload(raft: Raft, payload_bytes: int) -> None:
    """Release applied bytes from the limit. Entries of earlier leaders were never counted, so stop at 0."""
    raft.uncommitted_bytes = max(raft.uncommitted_bytes - payload_bytes, 0)


def maybe_commit(raft: Raft) -> bool:
    """Commit the entries that a quorum holds. Return True if the commit index advanced."""
    return raft.log.maybe_commit(raft.tracker.committed(), raft.term)


def broadcast_append(raft: Raft) -> None:
    """Send each follower its missing entries, or at least the commit index."""
    for id, progress in raft.tracker.ordered:
        if id != raft.id:
            maybe_send_append(raft, id, progress, send_if_empty=True)


def send_append(raft: Raft, to: int) -> None:
    maybe_send_append(raft, to, raft.tracker.progress[to], send_if_empty=True)


def maybe_send_append(raft: Raft, to: int, progress: Progress, *, send_if_empty: bool) -> bool:
    """Send one append, or a snapshot if the entries are gone. Return whether anything was sent.

    An empty append still carries the commit index. It also probes a follower whose window is full, in case
    all messages in flight were lost.
    """
    if progress.is_paused():
        return False
    log = raft.log
    try:
        previous_term = log.term(progress.next - 1)
        may_fill = progress.state is not REPLICATE or not progress.inflights.full()
        entries = log.entries_from(progress.next, raft.max_message_bytes) if may_fill else []
    except StorageError:
        return _maybe_send_older(raft, to, progress, send_if_empty)
    if not entries and not send_if_empty:
        return False
    _send_entries(raft, to, progress, previous_term, entries)
    return True


def _maybe_send_older(raft: Raft, to: int, progress: Progress, send_if_empty: bool) -> bool:
    """Send an append of compacted entries, or else a snapshot.

    A probe has no entries, so nothing is fetched for a follower that is dead, or whose log ends elsewhere.
    """
    older = raft.older
    if older is None:
        return _maybe_send_snapshot(raft, to, progress)
    try:
        previous_term = older.term(to, progress.next - 1)
    except Compacted:
        return _maybe_send_snapshot(raft, to, progress)
    may_fill = progress.state is REPLICATE and not progress.inflights.full()
    entries = older.entries(to, progress.next, raft.max_message_bytes) if may_fill else []
    if not entries and not send_if_empty:
        return False
    _send_entries(raft, to, progress, previous_term, entries)
    if progress.state is PROBE:
        progress.paused = True
    return True


def _send_entries(raft: Raft, to: int, progress: Progress, previous_term: int, entries: list[Entry]) -> None:
    commit = raft.log.committed
    raft.send(
        Message(
            MessageType.MsgApp,
            to=to,
            index=progress.next - 1,
            log_term=previous_term,
            entries=entries,
            commit=commit,
        )
    )
    progress.sent_entries(len(entries), payload_size(entries))
    progress.sent_commit = commit


def fill_window(raft: Raft, to: int, progress: Progress) -> None:
    """Send a follower as many of its missing entries as its window allows."""
    while maybe_send_append(raft, to, progress, send_if_empty=False):
        pass


def _maybe_send_snapshot(raft: Raft, to: int, progress: Progress) -> bool:
    logger = raft.logger
    if not progress.recent_active:
        logger.debug(f"ignore sending snapshot to {to:x} since it is not recently active")
        return False
    try:
        snapshot = raft.log.snapshot()
    except SnapshotTemporarilyUnavailable:
        logger.debug(
            f"{raft.id:x} failed to send snapshot to {to:x} because snapshot is temporarily unavailable"
        )
        return False
    if not snapshot.index:
        raise InvariantBroken("need non-empty snapshot")
    logger.debug(
        f"{raft.id:x} [firstindex: {raft.log.first_index()}, commit: {raft.log.committed}] sent "
        f"snapshot[index: {snapshot.index}, term: {snapshot.term}] to {to:x} [{progress}]"
    )
    progress.become_snapshot(snapshot.index)
    logger.debug(f"{raft.id:x} paused sending replication messages to {to:x} [{progress}]")
    raft.send(Message(MessageType.MsgSnap, to=to, snapshot=snapshot))
    return True


def broadcast_heartbeat(raft: Raft) -> None:
    """Send heartbeats. Each carries the commit index, capped at its receiver's match index."""
    context = raft.read_queue.context()
    committed = raft.log.committed
    for id, progress in raft.tracker.ordered:
        if id == raft.id:
            continue
        commit = min(progress.match, committed)
        raft.send(Message(MessageType.MsgHeartbeat, to=id, commit=commit, context=context))
        progress.sent_commit = commit
