"""Drops the outgoing raft messages that tell their receiver nothing new. Raft tolerates any loss.

* Of messages that leave together, each member gets only the last acknowledgement and the last heartbeat, and
  no empty append that another append follows.
* An acknowledgement is not repeated. Raft answers every append, also one that only announces a commit, and
  those answers are two of the nine messages that one put takes among three members.
* After a heartbeat's response, an acknowledgement is sent again. A leader that has missed it probes then.

This saves a tenth of a cluster's CPU for the puts of one client.

Raft also takes each heartbeat's response as a cue to repeat its last append, and each round of reads has a
heartbeat. `RecentAppends` keeps those repeats from flooding a follower that is catching up.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.raft import Message, MessageType

_REPEAT_SECONDS: Final = 0.05  # half of the default heartbeat interval, so that periodic repeats pass


class Thinning:
    """Filters one member's messages, which it must see in the order of sending."""

    def __init__(self) -> None:
        self._acknowledgement: Message | None = None  # the last one since the last heartbeat

    def needed(self, messages: Sequence[Message]) -> list[Message]:
        """Return the messages that are not redundant, in their order."""
        if len(messages) > 1:
            messages = _without_superseded(messages)
        return [message for message in messages if self._must_send(message)]

    def _must_send(self, message: Message) -> bool:
        """Return False if the message repeats the last acknowledgement. Remember it for the next call."""
        if message.type is MessageType.MsgHeartbeatResp:
            self._acknowledgement = None
        if message.type is not MessageType.MsgAppResp:
            return True
        previous = self._acknowledgement
        # A response without an index is repeated: it answers each heartbeat of a deposed leader.
        if message.index and not message.reject:
            self._acknowledgement = message
        else:
            self._acknowledgement = None
        if previous is None or message.reject:
            return True
        return message.index != previous.index or message.term != previous.term or message.to != previous.to


class _SentAppend:
    """Describes an append without keeping its entries."""

    def __init__(self, append: Message, now: float) -> None:
        self.sent_at = now
        self._term = append.term
        self._previous_index = append.index
        self._last_index = append.index + len(append.entries)
        self._commit = append.commit

    def is_repeated_by(self, append: Message) -> bool:
        """Return whether `append` begins with the same entry, or is empty and tells nothing new."""
        if append.term != self._term:
            return False
        if append.entries:
            had_entries = self._last_index > self._previous_index
            return had_entries and append.index == self._previous_index
        return append.index == self._last_index and append.commit == self._commit


class RecentAppends:
    """Lets the last append to a member be repeated only after a while, in case it was lost."""

    def __init__(self) -> None:
        self._last: dict[int, _SentAppend] = {}  # by receiver

    def admit(self, append: Message, now: float) -> bool:
        """Return whether a MsgApp should be sent, and remember it if so."""
        last = self._last.get(append.to)
        if last is not None and now - last.sent_at < _REPEAT_SECONDS and last.is_repeated_by(append):
            return False
        self._last[append.to] = _SentAppend(append, now)
        return True


def _without_superseded(messages: Sequence[Message]) -> list[Message]:
    """Drop each message that a later one of its type, to the same member, makes redundant."""
    later: dict[int, int] = {}  # by receiver: a bit for each type among the later messages
    kept: list[Message] = []
    for message in reversed(messages):
        bit = _bit_of(message.type)
        seen = later.get(message.to, 0)
        if not seen & bit or (message.type is MessageType.MsgApp and message.entries):
            kept.append(message)
        later[message.to] = seen | bit
    kept.reverse()
    return kept


def _bit_of(type: MessageType) -> int:
    """Return the bit that stands for this type, or 0 if its messages do not supersede each other."""
    if type is MessageType.MsgApp:
        return 1
    if type is MessageType.MsgAppResp:
        return 2
    if type is MessageType.MsgHeartbeat:
        return 4
    return 0
