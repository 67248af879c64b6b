"""Records clients' requests and responses, and checks that a single history explains them all.

etcd gives every write a revision, and every response carries the revision it was made at. The order therefore
only has to be verified, not searched for as by Wing and Gong or Porcupine. `check` takes the log of all
changes, as the watchers saw it, and raises `Violation` unless

* every acknowledged write is in the log exactly once, at its reported revision, and the only other writes
  there are those of unknown outcome;
* every response matches the log at its revision: values, versions, a key's revisions, all keys of a range at
  once, and whether a compare held;
* revisions respect real time across all keys and members: a request sent after a response gets no earlier
  revision, and a write gets a later one (serializable reads may be stale).

Sorted by revision, with writes before reads, the operations then form a legal sequential history that
respects real time. That is strict serializability, which implies linearizability for each key.
"""

from __future__ import annotations

import bisect
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import islice, takewhile
from typing import NamedTuple

NEVER = float("inf")


class Violation(AssertionError):
    """A cluster broke a promise."""


class KeyState(NamedTuple):
    """A key as a read shows it."""

    key: bytes
    value: bytes
    created: int
    modified: int
    version: int


class Kind(Enum):
    PUT = "put"
    DELETE = "delete"
    SWAP = "put if the key was last modified at a revision"  # 0: if there is no key
    READ = "read"
    READ_ALL = "read of all keys"
    STALE_READ = "serializable read"


class Outcome(Enum):
    OK = "ok"
    FAILED = "failed"  # certainly without any effect
    UNKNOWN = "unknown"


@dataclass(slots=True)
class Operation:
    """One request. `value` is unique among all requests. All times come from one clock, and `returned` is
    NEVER without a response. `changed` means that the response reports a write; `found` has the keys it
    shows."""

    kind: Kind
    key: bytes
    invoked: float
    value: bytes = b""
    expected: int = 0
    asked: str = ""
    outcome: Outcome = Outcome.UNKNOWN
    returned: float = NEVER
    revision: int = 0
    changed: bool = False
    found: tuple[KeyState, ...] = ()
    error: str = ""


Changes = dict[bytes, bytes | None]
"""What one revision did: values put, None for keys deleted."""


class Log:
    """Every change after revision `first`, when none of the keys existed. Revisions have no gaps."""

    def __init__(self, first: int, revisions: Sequence[Changes]) -> None:
        self.first = first
        self.last = first + len(revisions)
        self._changes = {first + 1 + at: changes for at, changes in enumerate(revisions)}
        self._states: dict[bytes, list[tuple[int, KeyState | None]]] = defaultdict(list)
        for revision, changes in self._changes.items():
            for key, value in changes.items():
                self._note(revision, key, value)
        self._keys = sorted(self._states)

    def _note(self, revision: int, key: bytes, value: bytes | None) -> None:
        history = self._states[key]
        old = history[-1][1] if history else None
        if value is None:
            if old is None:
                raise Violation(f"revision {revision} deletes {key!r}, which does not exist")
            history.append((revision, None))
        elif old is None:
            history.append((revision, KeyState(key, value, revision, revision, 1)))
        else:
            history.append((revision, KeyState(key, value, old.created, revision, old.version + 1)))

    def changes(self, revision: int) -> Changes:
        return self._changes.get(revision, {})

    def state(self, key: bytes, revision: int) -> KeyState | None:
        history = self._states.get(key, [])
        at = bisect.bisect_left(history, (revision + 1,))
        return history[at - 1][1] if at else None

    def states(self, prefix: bytes, revision: int) -> tuple[KeyState, ...]:
        first = bisect.bisect_left(self._keys, prefix)
        keys = takewhile(lambda key: key.startswith(prefix), islice(self._keys, first, None))
        found = (self.state(key, revision) for key in keys)
        return tuple(state for state in found if state is not None)

    def revisions(self) -> Iterable[tuple[int, Changes]]:
        return self._changes.items()


def check(log: Log, operations: Sequence[Operation], prefix: bytes) -> None:
    """Raises Violation unless `log` explains all `operations`. They are the only ones that write to keys with
    `prefix`."""
    floors = _floors(operations)
    written: dict[tuple[int, bytes], Operation] = {}
    by_value = {operation.value: operation for operation in operations if operation.value}
    for operation in operations:
        if operation.outcome is Outcome.OK:
            _check_time(operation, floors[id(operation)])
            _check_answer(log, operation, prefix)
            if operation.changed:
                place = operation.revision, operation.key
                if place in written:
                    raise Violation(f"one revision for two writes: {written[place]} and {operation}")
                written[place] = operation
    unexplained: dict[bytes, list[int]] = defaultdict(list)
    seen: dict[bytes, int] = {}
    for revision, changes in log.revisions():
        for key, value in changes.items():
            if not key.startswith(prefix):
                continue
            if value is not None:
                if value in seen:
                    raise Violation(
                        f"{by_value.get(value, value)} was done at {seen[value]} and at {revision}"
                    )
                seen[value] = revision
            if (revision, key) in written:
                continue  # `_check_answer` has compared it
            if value is None:
                unexplained[key].append(revision)
            else:
                _check_unacknowledged(by_value.get(value), key, value, revision, log, floors)
    for key, revisions in unexplained.items():
        _check_deletions(key, revisions, operations, floors)


def _floors(operations: Sequence[Operation]) -> dict[int, int]:
    """Map each operation's `id` to the highest revision that any client had seen when it was sent."""
    answers = sorted((o.returned, o.revision) for o in operations if o.outcome is Outcome.OK)
    floors: dict[int, int] = {}
    highest = at = 0
    for operation in sorted(operations, key=lambda o: o.invoked):
        while at < len(answers) and answers[at][0] < operation.invoked:
            highest = max(highest, answers[at][1])
            at += 1
        floors[id(operation)] = highest
    return floors


def _check_time(operation: Operation, floor: int) -> None:
    if operation.kind is Kind.STALE_READ:
        return
    if operation.revision < floor or (operation.changed and operation.revision == floor):
        raise Violation(f"revision {floor} had been told before this was asked: {operation}")


def _check_answer(log: Log, operation: Operation, prefix: bytes) -> None:
    """An answer follows from the log at its revision."""
    kind, key, revision = operation.kind, operation.key, operation.revision
    if not log.first <= revision <= log.last:
        raise Violation(f"the log ends at {log.last}, beyond which is {operation}")
    before = log.state(key, revision - 1)
    if operation.changed:
        wanted = None if kind is Kind.DELETE else operation.value
        if log.changes(revision).get(key, b"") != wanted:
            raise Violation(f"lost or altered: {operation}; at {revision} is {log.changes(revision)}")
        if kind is Kind.SWAP and (before.modified if before else 0) != operation.expected:
            raise Violation(f"its compare cannot have held, before it was {before}: {operation}")
        return
    now = log.states(prefix, revision) if kind is Kind.READ_ALL else _alone(log.state(key, revision))
    if operation.found != now:
        raise Violation(f"at revision {revision} there was {now}, but: {operation}")
    if kind is Kind.SWAP and (now[0].modified if now else 0) == operation.expected:
        raise Violation(f"its compare must have held: {operation}")
    if kind is Kind.PUT:
        raise Violation(f"a put is always a change: {operation}")


def _alone(state: KeyState | None) -> tuple[KeyState, ...]:
    return () if state is None else (state,)


def _check_unacknowledged(
    operation: Operation | None, key: bytes, value: bytes, revision: int, log: Log, floors: Mapping[int, int]
) -> None:
    """Check that an unacknowledged value comes from a write of unknown outcome that could have made it."""
    if operation is None or operation.key != key:
        raise Violation(f"nobody has written {value!r} to {key!r}, which stands at revision {revision}")
    if operation.outcome is not Outcome.UNKNOWN:
        raise Violation(f"stands at revision {revision}: {operation}")
    if revision <= floors[id(operation)]:
        raise Violation(f"stands at {revision}, before it was asked: {operation}")
    before = log.state(key, revision - 1)
    if operation.kind is Kind.SWAP and (before.modified if before else 0) != operation.expected:
        raise Violation(f"its compare cannot have held at {revision}: {operation}")


def _check_deletions(
    key: bytes, revisions: Sequence[int], operations: Sequence[Operation], floors: Mapping[int, int]
) -> None:
    """Check that each unacknowledged deletion has a request of unknown outcome that was sent in time."""
    asked = sorted(
        floors[id(o)]
        for o in operations
        if o.kind is Kind.DELETE and o.key == key and o.outcome is Outcome.UNKNOWN
    )
    for count, revision in enumerate(sorted(revisions), 1):
        if bisect.bisect_left(asked, revision) < count:
            raise Violation(f"nobody has asked for the deletion of {key!r} at revision {revision}")


Watched = Sequence[tuple[int, Changes]]
"""The revisions and changes that one watcher received, across all its connections."""


def merge(first: int, last: int, complete: Mapping[str, Watched], others: Mapping[str, Watched]) -> Log:
    """Return the log from revision `first` + 1 on, checking that all watchers saw the same revisions, in
    order, without gaps or repeats. Those in `complete` must have reached `last`; `others` may stop
    anywhere."""
    longest: Watched = ()
    for name, watched in {**complete, **others}.items():
        for at, (revision, changes) in enumerate(watched):
            if revision != first + 1 + at:
                raise Violation(f"the watcher of {name} was told {revision} where {first + 1 + at} is due")
            if at < len(longest) and longest[at][1] != changes:
                told = f"the watcher of {name} was told {changes}, others {longest[at][1]}"
                raise Violation(f"at revision {revision} {told}")
        if len(watched) > len(longest):
            longest = watched
    for name, watched in complete.items():
        if len(watched) < last - first:
            raise Violation(f"the watcher of {name} came to {first + len(watched)} instead of {last}")
    return Log(first, [changes for _, changes in longest])
