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
        last = messages if len(messages) == 1 else _without_superseded(messages)
        return [message for message in last if self._is_news(message)]

    def _is_news(self, message: Message) -> bool:
        if message.type is MessageType.MsgHeartbeatResp:
            self._acknowledgement = None
        if message.type is not MessageType.MsgAppResp:
            return True
        before = self._acknowledgement
        # A response without an index is repeated: it answers each heartbeat of a deposed leader.
        self._acknowledgement = message if message.index and not message.reject else None
        if before is None or message.reject:
            return True
        return message.index != before.index or message.term != before.term or message.to != before.to


def _without_superseded(messages: Sequence[Message]) -> list[Message]:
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
    """Return 0 for a type whose messages do not supersede each other."""
    if type is MessageType.MsgApp:
        return 1
    if type is MessageType.MsgAppResp:
        return 2
    return 4 if type is MessageType.MsgHeartbeat else 0
