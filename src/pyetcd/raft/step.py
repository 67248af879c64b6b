"""Dispatches messages to their handlers, by role and message type.

The term is checked first. A message from a later term makes us a follower in that term, unless it is part of
a pre-vote. A message from an earlier term is ignored, or answered so that its sender learns our term.
Messages of our term and local ones (term 0) go through `TABLE`. A role ignores the types that its row lacks.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyetcd.raft import election, follower, leader
from pyetcd.raft.core import Raft
from pyetcd.raft.errors import RaftError
from pyetcd.raft.leader import Handler, about_follower
from pyetcd.raft.replication import applied_payload
from pyetcd.raft.roles import become_follower
from pyetcd.raft.types import (
    NONE,
    Entry,
    EntryType,
    Message,
    MessageType,
    Role,
    Snapshot,
)

M: Final = MessageType


def step(raft: Raft, message: Message) -> None:
    """Handle one message. Raise ProposalDropped if a proposal can be neither appended nor forwarded."""
    term = message.term
    if term and message.type is not MessageType.MsgReadIndex:  # which is forwarded across terms
        if term > raft.term:
            if not _enter_higher_term(raft, message):
                return
        elif term < raft.term:
            _answer_lower_term(raft, message)
            return
    TABLE[raft.role][message.type](raft, message)


def tick(raft: Raft) -> None:
    """Advance the election and heartbeat timers by one tick."""
    if raft.role is Role.StateLeader:
        _tick_leader(raft)
    else:
        raft.election_elapsed += 1
        if raft.promotable() and raft.election_elapsed >= raft.randomized_timeout:
            raft.election_elapsed = 0
            step(raft, Message(M.MsgHup, from_=raft.id))


def _tick_leader(raft: Raft) -> None:
    raft.heartbeat_elapsed += 1
    raft.election_elapsed += 1
    if raft.election_elapsed >= raft.election_timeout:
        raft.election_elapsed = 0
        if raft.check_quorum:
            step(raft, Message(M.MsgCheckQuorum, from_=raft.id))
        raft.transferee = NONE  # a transfer has timed out by now, so accept proposals again
    if raft.role is Role.StateLeader and raft.heartbeat_elapsed >= raft.heartbeat_timeout:
        raft.heartbeat_elapsed = 0
        step(raft, Message(M.MsgBeat, from_=raft.id))


# Terms


def _enter_higher_term(raft: Raft, message: Message) -> bool:
    """Adopt the message's term if appropriate. Return False if the message must be ignored."""
    type = message.type
    asked_by_itself = type in (M.MsgVote, M.MsgPreVote) and message.context != election.TRANSFER_CONTEXT
    if asked_by_itself and election.leader_lease_holds(raft):
        remaining = raft.election_timeout - raft.election_elapsed
        why = f": lease is not expired (remaining ticks: {remaining})"
        election.log_vote(raft, message, "ignored", "from", why)
        return False
    if type is M.MsgPreVote or (type is M.MsgPreVoteResp and not message.reject):
        return True  # a pre-vote's term is tentative until the real election starts
    raft.logger.info(
        f"{raft.id:x} [term: {raft.term}] received a {type.name} message with higher term from "
        f"{message.from_:x} [term: {message.term}]"
    )
    from_leader = type in (M.MsgApp, M.MsgHeartbeat, M.MsgSnap)
    become_follower(raft, message.term, message.from_ if from_leader else NONE)
    return True


def _answer_lower_term(raft: Raft, message: Message) -> None:
    type = message.type
    if type in (M.MsgHeartbeat, M.MsgApp) and (raft.check_quorum or raft.pre_vote):
        # Either the message was delayed, or we raised our term while partitioned and cannot win votes because
        # the others still follow this leader. A response with our term makes it step down, so we can rejoin.
        raft.send(Message(M.MsgAppResp, to=message.from_))
    elif type is M.MsgPreVote:
        # Silence would leave a candidate with a lower term and longer log waiting for ever.
        election.log_vote(raft, message, "rejected", "from")
        raft.send(Message(M.MsgPreVoteResp, to=message.from_, term=raft.term, reject=True))
    elif type is M.MsgStorageAppendResp:
        if message.index:
            # Pending writes of a later term may overwrite these entries.
            raft.logger.info(
                f"{raft.id:x} [term: {raft.term}] ignored entry appends from a {type.name} "
                "message with lower term "
                f"[term: {message.term}]"
            )
        if message.snapshot is not None:
            _applied_snapshot(raft, message.snapshot)  # a snapshot is committed, so it is valid in every term
    else:
        raft.logger.info(
            f"{raft.id:x} [term: {raft.term}] ignored a {type.name} message with lower term from "
            f"{message.from_:x} "
            f"[term: {message.term}]"
        )


# From storage


def _handle_append_stable(raft: Raft, message: Message) -> None:
    if message.index:
        raft.log.unstable.stable_to(message.index, message.log_term)
    if message.snapshot is not None:
        _applied_snapshot(raft, message.snapshot)


def _applied_snapshot(raft: Raft, snapshot: Snapshot) -> None:
    raft.log.unstable.stable_snapshot_to(snapshot.index)
    applied(raft, snapshot.index, 0, 0)


def applied(raft: Raft, index: int, encoded_bytes: int, payload_bytes: int) -> None:
    """The state machine is at `index`. A leader may now have to leave a joint configuration."""
    index = max(index, raft.log.applied)
    raft.log.applied_to(index, encoded_bytes)
    applied_payload(raft, payload_bytes)
    config = raft.tracker.config
    if config.auto_leave and index >= raft.pending_conf_index and raft.role is Role.StateLeader:
        # An empty change means leaving, and empty entries are never refused for their size. If leadership
        # is moving it is dropped, and tried again with the next entry applied, here or by the new leader.
        leaving = Entry(0, 0, EntryType.EntryConfChangeV2, b"")
        try:
            step(raft, Message(M.MsgProp, entries=[leaving]))
        except RaftError as error:
            raft.logger.debug(
                f"not initiating automatic transition out of joint configuration {config}: {error}"
            )
        else:
            raft.logger.info(f"initiating automatic transition out of joint configuration {config}")


# The table


def _ignore(raft: Raft, message: Message) -> None:
    pass


def _row(handlers: Mapping[MessageType, Handler], otherwise: Handler = _ignore) -> tuple[Handler, ...]:
    common: dict[MessageType, Handler] = {
        M.MsgHup: election.handle_hup,
        M.MsgVote: election.handle_vote_request,
        M.MsgPreVote: election.handle_vote_request,
        M.MsgStorageAppendResp: _handle_append_stable,
    }
    return tuple({**common, **handlers}.get(type, otherwise) for type in MessageType)


def _candidate(awaited: MessageType) -> tuple[Handler, ...]:
    return _row(
        {
            M.MsgProp: follower.drop_proposal,
            M.MsgApp: follower.handle_append,
            M.MsgHeartbeat: follower.handle_heartbeat,
            M.MsgSnap: follower.handle_snapshot,
            M.MsgTimeoutNow: election.ignore_timeout_now,
            awaited: election.handle_vote_response,
        }
    )


# Rows by role, handlers by message type: both are numbered from 0 without a gap.
TABLE: Final[Mapping[Role, tuple[Handler, ...]]] = {
    Role.StateFollower: _row(
        {
            M.MsgProp: follower.handle_proposal,
            M.MsgApp: follower.handle_append,
            M.MsgHeartbeat: follower.handle_heartbeat,
            M.MsgSnap: follower.handle_snapshot,
            M.MsgTransferLeader: follower.handle_transfer,
            M.MsgForgetLeader: follower.handle_forget_leader,
            M.MsgTimeoutNow: election.handle_timeout_now,
            M.MsgReadIndex: follower.handle_read_index,
            M.MsgReadIndexResp: follower.handle_read_index_response,
        }
    ),
    Role.StateCandidate: _candidate(awaited=M.MsgVoteResp),
    Role.StatePreCandidate: _candidate(awaited=M.MsgPreVoteResp),
    Role.StateLeader: _row(
        {
            M.MsgBeat: leader.handle_beat,
            M.MsgCheckQuorum: leader.handle_check_quorum,
            M.MsgProp: leader.handle_proposal,
            M.MsgReadIndex: leader.handle_read_index,
            M.MsgForgetLeader: _ignore,
            M.MsgAppResp: about_follower(leader.handle_append_response),
            M.MsgHeartbeatResp: about_follower(leader.handle_heartbeat_response),
            M.MsgSnapStatus: about_follower(leader.handle_snapshot_status),
            M.MsgUnreachable: about_follower(leader.handle_unreachable),
            M.MsgTransferLeader: about_follower(leader.handle_transfer),
        },
        otherwise=about_follower(None),
    ),
}
