"""Defines `Ready`, one batch of work that a node hands to its caller."""

from __future__ import annotations

from typing import Final

from pyetcd.raft.types import Entry, HardState, Message, MessageType, ReadState, Snapshot, SoftState

_VOTE_REQUESTS: Final = frozenset((MessageType.MsgVote, MessageType.MsgPreVote))


class Ready:
    """The result of `Node.ready`. The package's docstring explains the order in which to process it.

    * `soft_state`, `hard_state` and `snapshot` are None if unchanged.
    * `entries` go into the log, replacing any from their first index on.
    * `snapshot` replaces the log and the state machine. `committed` is then empty.
    * `must_sync` requires an fsync of hard state and entries before `Node.stable`. Otherwise a write
      suffices.
    * `committed` holds the entries to apply, in order.
    * `messages` go to other members: at once in asynchronous use, after the append in synchronous use.
    * `after_append` holds the messages that wait for durability. `Node.stable` handles them.
    * `read_states` are reads that may be served once their index is applied.
    """

    __slots__ = (
        "after_append",
        "committed",
        "entries",
        "hard_state",
        "messages",
        "must_sync",
        "read_states",
        "snapshot",
        "soft_state",
    )

    def __init__(
        self,
        soft_state: SoftState | None,
        hard_state: HardState | None,
        snapshot: Snapshot | None,
        entries: list[Entry],
        committed: list[Entry],
        messages: list[Message],
        after_append: list[Message],
        read_states: list[ReadState],
        must_sync: bool,
    ) -> None:
        self.soft_state = soft_state
        self.hard_state = hard_state
        self.snapshot = snapshot
        self.entries = entries
        self.committed = committed
        self.messages = messages
        self.after_append = after_append
        self.read_states = read_states
        self.must_sync = must_sync

    def wants_append(self) -> bool:
        """Whether there is something to write, or to wait for, before `Node.stable`."""
        return bool(
            self.entries or self.hard_state is not None or self.snapshot is not None or self.after_append
        )

    def hold_vote_requests(self) -> None:
        """Hold back vote requests until `Node.stable`.

        A candidate has voted for itself. If it asked others first and a crash made it forget its vote, it
        could win the same term again, and send other entries for indexes that some members have filled.
        """
        requests = [message for message in self.messages if message.type in _VOTE_REQUESTS]
        if requests:
            self.messages = [message for message in self.messages if message.type not in _VOTE_REQUESTS]
            self.after_append = [*self.after_append, *requests]
