"""A member's `Consensus` with its real parts, on a real disk, and with a loop that is turned by hand."""

from __future__ import annotations

import math
import random
import select
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pyetcd._native import Appender, Wake
from pyetcd.member.client_requests.lost_writes import LostWrites
from pyetcd.member.health.stalls import Stalls
from pyetcd.member.peer.announcement import NOTHING
from pyetcd.member.replication.ahead import Ahead
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.replication.consensus_seams import ConsensusConfig, ConsensusListener
from pyetcd.member.requests import RequestIds, Waiters
from pyetcd.member.telemetry.phases import Phases
from pyetcd.raft import (
    Config,
    Entry,
    HardState,
    InvariantBroken,
    MemoryStorage,
    Node,
    Snapshot,
)
from pyetcd.raft.codec import conf_change_of
from pyetcd.store.cluster.bootstrap import metadata
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal import Wal
from tests.support.direct_storage import close_now, open_wal
from tests.support.member.rights import AllRights

MEMBER = 0x8E9E05C52164694D
DEADLINE_SECONDS = 60.0


class NoSnapshots:
    """A member alone is sent none."""

    def save(self, snapshot: Snapshot, saved: Callable[[], None]) -> None:
        raise AssertionError("nobody sends a snapshot")

    def install(self, snapshot: Snapshot) -> None:
        raise AssertionError("nobody sends a snapshot")


class LogThread:
    """The native one, whose news can be held back or be bad."""

    def __init__(self, wake: Wake) -> None:
        self._appender = Appender(wake)
        self.append = self._appender.append
        self.close = self._appender.close
        self.completed = self._appender.completed

    @contextmanager
    def saying(self, completed: Callable[[], int]) -> Iterator[None]:
        self.completed = completed
        yield
        self.completed = self._appender.completed


class Log:
    """The log as raft reads it; it contradicts itself once `is_broken`."""

    def __init__(self, kept: MemoryStorage) -> None:
        self.kept = kept
        self.is_broken = False

    def __getattr__(self, name: str) -> Any:
        if self.is_broken:
            raise InvariantBroken("cannot be")
        return getattr(self.kept, name)


class ManualLoop:
    """The loop, turned by hand. Time stands still unless it is moved."""

    def __init__(self) -> None:
        self.now = 0.0
        self.next: list[Callable[[], object]] = []

    def time(self) -> float:
        return self.now

    def call_soon(self, callback: Callable[[], object]) -> None:
        self.next.append(callback)

    def turn(self) -> None:
        callbacks, self.next = self.next, []
        for callback in callbacks:
            callback()


class SoleVoter:
    """One voter with its log in `directory`; what it applies is gathered in `applied`. `apply_seconds`: how
    long an entry takes.
    """

    def __init__(
        self,
        directory: Path,
        *,
        busy_on: bytes | None = None,
        applying_bytes: int = 1 << 20,
        files: OsFiles | None = None,
        **of_new_log: Any,
    ) -> None:
        self.wake = Wake()
        self.appender = LogThread(self.wake)
        self.applied: list[bytes] = []
        self.failures: list[Exception] = []
        self.dropped: list[bytes] = []
        self.busy_on = busy_on
        self.is_full = False
        self.loop = ManualLoop()
        self.apply_seconds = 0.0
        storage = MemoryStorage()
        self.log = Log(storage)
        path = str(directory / "wal")
        fresh = not (directory / "wal").exists()
        if fresh:
            self.wal = Wal.create(files or OsFiles(), path, metadata(MEMBER, 1), self.appender, **of_new_log)
        else:
            self.wal, replay = open_wal(OsFiles(), path, self.appender, entry=Entry)
            assert replay.hard_state is not None
            found = replay.hard_state
            storage.set_hard_state(HardState(found.term, found.vote, found.commit))
            storage.append(replay.entries)
        config = Config(
            id=MEMBER,
            election_ticks=10,
            heartbeat_ticks=1,
            storage=self.log,
            random=random.Random(1),
            async_storage=True,
            max_message_bytes=applying_bytes,
        )
        node = Node(config)
        if fresh:
            node.bootstrap([(MEMBER, b"")])
        self.stall = Stalls(node, 100, math.inf).log
        self._backend = Backend.open(OsFiles(), str(directory / "db"), None, sync=False)
        self.consensus = Consensus(
            ConsensusConfig(
                node=node,
                storage=storage,
                wal=self.wal,
                snapshots=NoSnapshots(),
                lost_writes=LostWrites(node, Waiters(RequestIds(MEMBER, 0), math.inf), lambda id: NOTHING),
                rights=AllRights(),
                ahead=Ahead(node, self._backend, 0, lambda id: False),
                phases=Phases(self.loop.time),
                loop=self.loop,
                window_bytes_max=0,
            ),
            ConsensusListener(
                may_apply=lambda entry: True,
                apply=self.apply,
                look_ahead=lambda later: None,
                on_applied=lambda: None,
                send=lambda messages: None,
                on_tick=lambda write, is_full: self.stall.tick(write),
                on_leadership=lambda: None,
                on_leader_found=lambda: None,
                on_read_state=lambda state: None,
                on_dropped=self.dropped.extend,
                on_failure=self.failures.append,
                is_full=lambda: self.is_full,
                is_paused=lambda: False,
                is_behind=lambda: False,
                holds_revocations=lambda: False,
            ),
        )

    def apply(self, entry: Entry) -> bool:
        self.loop.now += self.apply_seconds
        if entry.type:  # the change that makes this member the first voter, at bootstrap and again at restart
            self.consensus.node.apply_conf_change(conf_change_of(entry))
            return True
        if entry.data:
            self.applied.append(entry.data)
        return entry.data != self.busy_on

    def until(self, done: Callable[[], bool]) -> None:
        """Turn the loop by hand: the log thread's news, then time."""
        for _ in range(int(DEADLINE_SECONDS / 0.01)):
            if done():
                return
            readable, _, _ = select.select([self.wake.fileno()], [], [], 0.01)
            if readable:
                self.wake.clear()
                self.consensus.flush()
            else:
                self.consensus.tick()
        raise AssertionError("did not happen in time")

    def lead(self) -> None:
        self.consensus.flush()
        self.until(lambda: self.consensus.node.is_leader)

    def close(self) -> None:
        self.appender.close()
        self.wal.close()
        close_now(self._backend)
