"""Drops the outgoing raft messages that tell their receiver nothing new. Raft tolerates any loss.

* Of messages that leave together, each member gets only the last acknowledgement and the last heartbeat, and
  no empty append that another append follows.
* An acknowledgement is not repeated. Raft answers every append, also one that only announces a commit, and
  those answers are two of the nine messages that one put takes among three members.
* After a heartbeat's response, an acknowledgement is sent again. A leader that has missed it probes then.

This saves a tenth of a cluster's CPU for the puts of one client.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.raft import Message, MessageType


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
