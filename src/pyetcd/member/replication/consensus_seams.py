"""Defines what `Consensus` works with, and how it reaches the rest of the member."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol

from pyetcd.member.replication.ahead import Ahead
from pyetcd.member.replication.proposal_queue import Verdict
from pyetcd.member.telemetry.phases import Phases
from pyetcd.raft import Entry, MemoryStorage, Message, Node, ReadState, Snapshot
from pyetcd.store.storage.wal import Wal


class Loop(Protocol):
    """The part of the event loop that is used here."""

    def time(self) -> float: ...
    def call_soon(self, callback: Callable[[], object], /) -> object: ...


class SnapshotInstaller(Protocol):
    """Handles a leader's snapshot. Each method calls back on the loop, or calls `on_failure`."""

    def save(self, snapshot: Snapshot, saved: Callable[[], None]) -> None:
        """Write its `.snap` file."""
        ...

    def install(self, snapshot: Snapshot) -> None:
        """Replace the state machine; then call `Consensus.resume`."""
        ...


class BoundWrites(Protocol):
    """The part of `LostWrites` that notes the term of each batch, and holds newer ones back."""

    def bind(self, batch: list[bytes]) -> bool: ...
    def are_undecided(self) -> bool: ...


class CommandRights(Protocol):
    """The part of `Rights` that keeps a command out of a batch if its sender has lost the right to it."""

    def judge(self, data: bytes) -> Verdict: ...
    def end_batch(self) -> None: ...


class ConsensusConfig(NamedTuple):
    """The parts that `Consensus` drives."""

    node: Node
    storage: MemoryStorage  # the one that `node` reads
    wal: Wal
    snapshots: SnapshotInstaller
    lost_writes: BoundWrites
    rights: CommandRights
    ahead: Ahead
    phases: Phases
    loop: Loop
    window_bytes_max: int


class ConsensusListener(NamedTuple):
    """What `Consensus` tells the member, and asks it. Each field is its receiver's own method where there is
    one, so that an entry costs one call."""

    may_apply: Callable[[Entry], bool]  # if not, the entry is asked anew in each turn
    # Gets each committed entry. Returns False if that needs more turns, and then calls `Consensus.resume`.
    apply: Callable[[Entry], bool]
    look_ahead: Callable[[Iterable[Entry | Snapshot]], None]  # is shown what follows such an entry
    on_applied: Callable[[], None]  # follows a run of entries
    send: Callable[[list[Message]], None]
    # Precedes raft's tick. Gets the number of the sync for which the log waits, or 0, and `is_full()`.
    on_tick: Callable[[int, bool], None]
    on_leadership: Callable[[], None]  # the leader or this member's role has changed
    on_leader_found: Callable[[], None]  # a leader is heard again, and the waiting proposals go out next
    on_read_state: Callable[[ReadState], None]  # gets each read index
    on_dropped: Callable[[list[bytes]], None]  # gets the proposals that raft has refused
    on_failure: Callable[[Exception], None]  # gets a fatal error
    is_full: Callable[[], bool]  # proposals must wait for the database
    is_paused: Callable[[], bool]  # proposals must wait after a pause of the process
    is_behind: Callable[[], bool]  # the database commits more slowly than it is written to
    holds_revocations: Callable[[], bool]  # revocations of leases must wait
