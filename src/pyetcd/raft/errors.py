"""Defines raft's exceptions.

`ProposalDropped` is routine, and the caller handles it. `InvalidMessage` rejects a message before any state
changes: log it, count it and drop it. `InvariantBroken` means that an assumption has failed, for example that
the log lost acknowledged entries or storage contradicts itself. The member must then stop, because continuing
could lose data.
"""

from __future__ import annotations


class RaftError(Exception):
    """The base of this package's exceptions."""


class ProposalDropped(RaftError):
    """There is no leader to take it, leadership is moving, or too much is uncommitted already."""

    def __init__(self) -> None:
        super().__init__("raft proposal dropped")


class InvalidMessage(RaftError):
    """A message no correct member sends. Nothing has changed."""


class LocalMessage(InvalidMessage):
    """A peer sent a message type that is only valid locally."""

    def __init__(self) -> None:
        super().__init__("raft: cannot step raft local message")


class PeerNotFound(InvalidMessage):
    """A response came from a sender outside the current configuration."""

    def __init__(self) -> None:
        super().__init__("raft: cannot step as peer not found")


class InvalidConfChange(RaftError):
    """A membership change that does not fit the current configuration."""


class StorageError(RaftError):
    """`Storage` cannot provide the requested data."""


class Compacted(StorageError):
    def __init__(self) -> None:
        super().__init__("requested index is unavailable due to compaction")


class Unavailable(StorageError):
    def __init__(self) -> None:
        super().__init__("requested entry at index is unavailable")


class SnapshotOutOfDate(StorageError):
    def __init__(self) -> None:
        super().__init__("requested index is older than the existing snapshot")


class SnapshotTemporarilyUnavailable(StorageError):
    """The snapshot is being prepared; raft asks again later."""

    def __init__(self) -> None:
        super().__init__("snapshot is temporarily unavailable")


class InvariantBroken(RaftError):
    """An invariant was violated. Stop the member and preserve its data directory."""
