"""Demands a cause for every revision that changes our keys, and no second effect of any cause.

A cause is an acknowledged write, a write of unknown outcome, or the end of a lease. An acknowledged write
claims the revision in its response. Once all writes that were under way have ended, an unclaimed revision
needs one of the other two, which the model must turn into exactly its events. Deletions do not carry unique
values, so several may fit; the revisions and their causes are then matched as a bipartite graph.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from pyetcd.proto.errors import EtcdError
from pyetcd.proto.kv_pb2 import Event
from tests.clusters.history import NEVER, Violation
from tests.simulator.loads.modelled.calls import text
from tests.simulator.loads.modelled.chronicle import Chronicle
from tests.simulator.loads.modelled.store import NO_END, Execution, Given, Request, deletion
from tests.simulator.world.clock import World

PREFIX = b"~"  # of our keys. No other load's keys follow them, so a deletion may go without an end.

Verdicts = Callable[[int, bool], set[bool]]
"""Whether a request may have been allowed and denied at a revision, given whether it then wrote the next."""


@dataclass(eq=False, slots=True)
class Write:
    request: Request
    floor: int  # a revision that was known when it was sent
    sent_at: float
    verdicts: Verdicts | None = None  # root needs none


@dataclass(eq=False, slots=True)
class Lease:
    """What the clients know of a lease. No ID is granted twice."""

    id: int
    lives_until: float  # nothing can end it before this time
    granted_at: float = NEVER  # it has existed by then
    ended_at: float = NEVER  # it had ended by then
    ended_by: float = NEVER  # and by this revision
    revocations: int = 0  # that were sent
    ttl_seconds: int = 0  # as granted

    def lasts(self, begun: float, ended: float) -> bool:
        """Whether it has surely existed all the time between these two."""
        return self.granted_at < begun and ended < self.lives_until


class Causes:
    def __init__(self, world: World, chronicle: Chronicle) -> None:
        self.leases: dict[int, Lease] = {}
        self._world = world
        self._chronicle = chronicle
        self._store = chronicle.store
        self._under_way: dict[Write, None] = {}  # the oldest first; also while the response is judged
        self._unknown: list[Write] = []
        self._claimed: set[int] = set()
        self._unexplained: deque[tuple[int, float]] = deque()  # revisions, and when they were told
        self._fitting: dict[int, list[Write | Lease]] = {}
        self._effects: dict[Write | Lease, int] = {}
        chronicle.on_revision = self._told

    def begin(self, request: Request) -> Write:
        write = Write(request, self._chronicle.newest, self._world.now)
        self._under_way[write] = None
        return write

    def note_unknown(self, write: Write, verdicts: Verdicts | None) -> None:
        write.verdicts = verdicts
        self._unknown.append(write)

    def end(self, write: Write) -> None:
        del self._under_way[write]
        self._explain_ripe()

    def claim(self, revision: int) -> None:
        if revision in self._claimed:
            raise Violation(f"two writes were acknowledged for {text(self._store.events[revision])}")
        self._claimed.add(revision)

    def note_end(self, lease: Lease, revision: int) -> None:
        """A response at `revision` has told that the lease exists no more."""
        lease.ended_at = min(lease.ended_at, self._world.now)
        lease.ended_by = min(lease.ended_by, revision)
        self._chronicle.once(revision, partial(self._check_ended, lease, revision))

    def _check_ended(self, lease: Lease, revision: int) -> None:
        for at in (revision, self._store.revision):
            if left := self.keys_of(lease.id, at):
                raise Violation(f"lease {lease.id} had ended by {revision}, and at {at} has {left[:5]}")

    def keys_of(self, lease: int, revision: int) -> list[bytes]:
        return [kv.key for kv in self._store.range(PREFIX, NO_END, revision) if kv.lease == lease]

    def _told(self, revision: int) -> None:
        events = self._store.events[revision]
        if not any(event.kv.key >= PREFIX for event in events):
            return
        for event in events:
            lease = self.leases.get(event.kv.lease)
            if lease is not None and lease.ended_by < revision:
                raise Violation(f"a key is on a lease that had ended by {lease.ended_by}: {text(event)}")
        self._unexplained.append((revision, self._world.now))
        self._explain_ripe()

    def _explain_ripe(self) -> None:
        oldest = next(iter(self._under_way), None)
        while self._unexplained and (oldest is None or self._unexplained[0][0] <= oldest.floor):
            revision, told_at = self._unexplained.popleft()
            if revision not in self._claimed:
                self._explain(revision, told_at)

    def _explain(self, revision: int, told_at: float) -> None:
        events = self._store.events[revision]
        writes = [each for each in self._unknown if each.floor < revision and each.sent_at <= told_at]
        fitting: list[Write | Lease] = [each for each in writes if self._events_of(each, revision) == events]
        first = self._store.get(events[0].kv.key, revision - 1)
        if first is not None and first.lease:
            lease = self.leases.setdefault(first.lease, Lease(first.lease, 0.0))  # or older than this load
            expiry = [deletion(key, revision) for key in self.keys_of(lease.id, revision - 1)]
            if events == expiry and lease.lives_until <= told_at and revision <= lease.ended_by:
                fitting.append(lease)
        self._fitting[revision] = fitting
        if not self._match(revision, set()):
            cause = "a cause that has had its effect already" if fitting else "no cause"
            raise Violation(f"revision {revision}, told at {told_at:.4f}, has {cause}: {text(events)}")

    def _events_of(self, write: Write, revision: int) -> list[Event]:
        execution = Execution(self._store, revision - 1, Given(0, self.leases.__contains__))
        try:
            execution.run(write.request)
        except EtcdError:
            return []
        return (
            execution.events if write.verdicts is None or True in write.verdicts(revision - 1, True) else []
        )

    def _match(self, revision: int, tried: set[Write | Lease]) -> bool:
        """Give a revision one of its causes. One that is taken is freed if its revision has another."""
        for cause in self._fitting[revision]:
            if cause not in tried:
                tried.add(cause)
                if cause not in self._effects or self._match(self._effects[cause], tried):
                    self._effects[cause] = revision
                    return True
        return False
