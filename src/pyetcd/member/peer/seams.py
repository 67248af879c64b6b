"""Defines the interfaces that the transport needs from the member.

Every method is called from the loop. `process` receives each stream's messages in order. It may run in the
middle of a turn, and the messages it sends then go out with that turn's `flush`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from pyetcd.raft import Message


class PeerRefusal(Exception):
    """Refuses a peer's request with this HTTP status and error text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


class SnapshotSink(Protocol):
    """Stores an incoming snapshot's database. `finish` makes it durable, and `abort` discards it. `abort` may
    follow an error or a cancelled `write` that is still running."""

    async def write(self, chunk: bytes) -> None: ...
    async def finish(self) -> None: ...
    def abort(self) -> None: ...


class RaftReceiver(Protocol):
    """The member's side of the transport."""

    def process(self, message: Message) -> None:
        """Take one message. Raises PeerRefusal, InvalidMessage or ProposalDropped."""

    def is_removed(self, id: int) -> bool:
        """Whether `id` has been permanently removed from the cluster."""

    def hears(self, id: int) -> bool:
        """Whether messages from `id` are currently accepted."""

    def leads(self, id: int) -> bool:
        """Whether `id` is the leader, as far as is known here."""

    def stranger(self, id: int, urls: Sequence[str]) -> None:
        """Report an unknown sender and its unvalidated peer URLs. If the member trusts it, it calls
        `Transport.add_remote`."""

    def report_unreachable(self, id: int) -> None:
        """Report that a message to `id` was lost."""

    def report_snapshot(self, id: int, ok: bool) -> None:
        """Report whether a snapshot reached `id`."""

    def receive_snapshot(self, message: Message) -> SnapshotSink:
        """Return a sink for the database, or raise PeerRefusal. `message` is processed after it is stored."""

    def report_unchecked(self, index: int) -> None:
        """Report that the stored database of the snapshot at `index` has come without a checksum."""

    def member_removed(self) -> None:
        """Report that a peer says we have been permanently removed."""


class SnapshotSource(Protocol):
    """The database behind a snapshot message, as it stood at the snapshot's index."""

    size: int

    async def read(self, offset: int, count: int) -> bytes: ...
    def close(self) -> None: ...
