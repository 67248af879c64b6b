"""Defines the settings of a raft node."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from pyetcd.raft.logger import Logger, SilentLogger
from pyetcd.raft.storage import Storage
from pyetcd.raft.types import APPEND_THREAD, APPLY_THREAD, NO_LIMIT, NONE


class Randomness(Protocol):
    """The source of randomized election timeouts, such as a `random.Random`."""

    def randrange(self, stop: int, /) -> int: ...


class ReadOnlyOption(Enum):
    """How a leader makes sure it still is one before it answers a read.

    SAFE asks a quorum. LEASE trusts that nobody else was elected within the election timeout, which is only
    as good as the members' clocks; it needs `check_quorum`.
    """

    SAFE = "safe"
    LEASE = "lease-based"


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """A node's settings. Times are in ticks, and sizes in bytes of encoded entries unless noted.

    * `max_message_bytes` limits an append message, which always has room for one entry (0: exactly one).
    * `max_applying_bytes` limits the entries handed out but not yet applied (0: as `max_message_bytes`).
    * `max_uncommitted_bytes` limits the payload of unapplied proposals; more are dropped (0: no limit).
    * `max_inflight_messages` and `max_inflight_bytes` set each follower's window (0 bytes: no byte limit).
    * `applied` is the state machine's last applied index at a restart.
    * `founding_term` is the term of the entries of `Node.bootstrap`, if a founder may instead start with an
      empty log. It then commits those entries all at once, unlike etcd-raft.
    * `async_storage` is explained in the package's docstring.
    """

    id: int
    election_ticks: int
    heartbeat_ticks: int
    storage: Storage
    random: Randomness
    applied: int = 0
    async_storage: bool = False
    max_message_bytes: int = NO_LIMIT
    max_applying_bytes: int = 0
    max_uncommitted_bytes: int = 0
    max_inflight_messages: int = 256
    max_inflight_bytes: int = 0
    check_quorum: bool = False
    pre_vote: bool = False
    read_only: ReadOnlyOption = ReadOnlyOption.SAFE
    gather_reads: bool = False  # one round of heartbeats at a time, for all reads that wait for one
    disable_proposal_forwarding: bool = False
    disable_conf_change_validation: bool = False
    step_down_on_removal: bool = False
    founding_term: int = 0
    logger: Logger = field(default_factory=SilentLogger)

    def validate(self) -> None:
        """Raise ValueError, with etcd's text, if a setting is invalid."""
        problems = (
            (self.id == NONE, "cannot use none as id"),
            (self.id in (APPEND_THREAD, APPLY_THREAD), "cannot use local target as id"),
            (self.heartbeat_ticks <= 0, "heartbeat tick must be greater than 0"),
            (
                self.election_ticks <= self.heartbeat_ticks,
                "election tick must be greater than heartbeat tick",
            ),
            (self.max_inflight_messages <= 0, "max inflight messages must be greater than 0"),
            (
                0 < self.max_inflight_bytes < self.max_message_bytes,
                "max inflight bytes must be >= max message size",
            ),
            (
                self.read_only is ReadOnlyOption.LEASE and not self.check_quorum,
                "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased",
            ),
        )
        for wrong, text in problems:
            if wrong:
                raise ValueError(text)
