"""Rejects messages that no correct member sends, before they can change any state.

etcd's raft trusts its peers. A heartbeat that commits past the log, an empty proposal or a malformed
membership change crashes it, in some cases again at every restart. Here each raises `InvalidMessage`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.raft import codec, confchange
from pyetcd.raft.core import Raft
from pyetcd.raft.errors import InvalidConfChange, InvalidMessage, LocalMessage, PeerNotFound
from pyetcd.raft.tracker import Tracker
from pyetcd.raft.types import (
    APPEND_THREAD,
    APPLY_THREAD,
    NONE,
    Entry,
    EntryType,
    Message,
    MessageType,
    Role,
)

_LOCAL: Final = frozenset(
    (
        MessageType.MsgHup,
        MessageType.MsgBeat,
        MessageType.MsgUnreachable,
        MessageType.MsgSnapStatus,
        MessageType.MsgCheckQuorum,
        MessageType.MsgStorageAppend,
        MessageType.MsgStorageAppendResp,
        MessageType.MsgStorageApply,
        MessageType.MsgStorageApplyResp,
    )
)
_RESPONSES: Final = frozenset(
    (
        MessageType.MsgAppResp,
        MessageType.MsgVoteResp,
        MessageType.MsgHeartbeatResp,
        MessageType.MsgUnreachable,
        MessageType.MsgReadIndexResp,
        MessageType.MsgPreVoteResp,
        MessageType.MsgStorageAppendResp,
        MessageType.MsgStorageApplyResp,
    )
)


class BeyondLog(InvalidMessage):
    """A heartbeat's commit index is beyond our log, which ends at `last_index`."""

    def __init__(self, commit: int, last_index: int) -> None:
        super().__init__(
            f"tocommit({commit}) is out of range [lastIndex({last_index})]. "
            "Was the raft log corrupted, truncated, or lost?"
        )
        self.last_index = last_index


TERM_LEAP_MAX: Final = 1 << 48  # one election per millisecond would take 8,900 years to reach this
_WITHOUT_TERM: Final = frozenset(
    (
        MessageType.MsgProp,
        MessageType.MsgReadIndex,
        MessageType.MsgTransferLeader,
        MessageType.MsgForgetLeader,
    )
)


def check(raft: Raft, message: Message) -> None:
    """Raise InvalidMessage, or one of its subclasses, if the message must be rejected."""
    type = message.type
    if type in _LOCAL:
        raise LocalMessage
    if type not in _WITHOUT_TERM:
        if not message.term:
            raise InvalidMessage(f"{type.name} without a term")
        if message.term > raft.term + TERM_LEAP_MAX:  # running out of terms would prevent all elections
            raise InvalidMessage(f"{type.name} of term {message.term}, ours is {raft.term}")
        if message.from_ in (
            NONE,
            APPEND_THREAD,
            APPLY_THREAD,
            raft.id,
        ):  # messages to ourselves never leave `Node.stable`
            raise InvalidMessage(f"{type.name} from {message.from_:x}, which sends none")
    if type is MessageType.MsgApp:
        _check_append(message)
    elif type is MessageType.MsgHeartbeat:
        _check_heartbeat(raft, message)
    elif type is MessageType.MsgSnap:
        _check_snapshot(raft, message)
    elif type is MessageType.MsgProp:
        _check_proposal(message.entries)
    elif type is MessageType.MsgReadIndex:
        if len(message.entries) != 1:
            raise InvalidMessage(f"MsgReadIndex with {len(message.entries)} contexts")
    elif type is MessageType.MsgAppResp:
        _check_append_response(raft, message)
    elif type is MessageType.MsgHeartbeatResp and message.context and len(message.context) != 8:
        raise InvalidMessage("MsgHeartbeatResp with a context that is not ours")
    if type in _RESPONSES and message.from_ not in raft.tracker.progress:
        raise PeerNotFound


def _check_append(message: Message) -> None:
    """Indexes must be consecutive and terms must not decrease (Raft paper, figure 3, log matching)."""
    index, term = message.index, message.log_term
    for entry in message.entries:
        index += 1
        if entry.index != index or not term <= entry.term <= message.term:
            raise InvalidMessage(f"MsgApp with entry {entry.term}/{entry.index} after {term}/{index - 1}")
        term = entry.term


def _check_append_response(raft: Raft, message: Message) -> None:
    """A follower cannot acknowledge more entries than the leader has."""
    leading = raft.role is Role.StateLeader and message.term == raft.term
    if leading and not message.reject and message.index > raft.log.last_index():
        raise InvalidMessage(f"MsgAppResp for {message.index} of {raft.log.last_index()} entries")


def _check_snapshot(raft: Raft, message: Message) -> None:
    """The snapshot must be present, not from a future term, and have a valid configuration."""
    snapshot = message.snapshot
    if snapshot is None or not snapshot.index:
        raise InvalidMessage("MsgSnap without a snapshot")
    if not 0 < snapshot.term <= message.term:
        raise InvalidMessage(f"MsgSnap of term {message.term} with a snapshot of term {snapshot.term}")
    state = snapshot.metadata.conf_state
    empty = Tracker(raft.tracker.max_inflight, raft.tracker.max_inflight_bytes)
    try:
        config, _ = confchange.restore(empty, snapshot.index, state)
    except InvalidConfChange as error:
        raise InvalidMessage(f"MsgSnap with an invalid configuration: {error}") from None
    if not state.equivalent(config.conf_state()):
        raise InvalidMessage("MsgSnap with a configuration that contradicts itself")


def _check_heartbeat(raft: Raft, message: Message) -> None:
    """A heartbeat commits only entries that we have acknowledged. If we lack them, either the sender is not
    our leader or our log was lost, and we must not carry on as usual."""
    last_index = raft.log.last_index()
    if message.term >= raft.term and message.commit > last_index:
        raise BeyondLog(message.commit, last_index)


def _check_proposal(entries: Sequence[Entry]) -> None:
    if not entries:
        raise InvalidMessage("MsgProp without entries")
    for entry in entries:
        if entry.type != EntryType.EntryNormal:
            codec.conf_change_of(entry)
