"""Sends to a member whose addition we have not applied yet. We may need that member in order to catch up.

Messages go to it through a pipeline, until it becomes a peer or we stop.
"""

from __future__ import annotations

from pyetcd.base import logs
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.headers import hex_id
from pyetcd.member.peer.pipeline import Pipeline
from pyetcd.raft import Message

_log = logs.get("peer")


class Remote:
    def __init__(self, link: Link) -> None:
        self._link = link
        self._pipeline = Pipeline(link)

    def send(self, message: Message) -> None:
        if self._pipeline.put(message):
            return
        link = self._link
        what = "dropped internal Raft message" if link.status.active else "dropped Raft message"
        _log.warn(
            f"{what} since sending buffer is full (overloaded network)",
            {
                "message-type": message.type.name,
                "local-member-id": hex_id(link.identity.local_id),
                "from": hex_id(message.from_),
                "remote-peer-id": hex_id(link.id),
                "remote-peer-active": link.status.active,
            },
        )
        link.counters.sent_failures += 1

    def stop(self) -> None:
        self._pipeline.stop()
        self._link.status.forget()
