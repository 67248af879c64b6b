"""The data of a mirror: its keys, their snapshots, and the changes that a reader has not taken yet."""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import overload

from pyetcd.client.arguments import Data, to_bytes
from pyetcd.client.results import Change, Event, KeyValue

BACKLOG_BYTES_MAX = 16 << 20
EVENT_OVERHEAD_BYTES = 500  # Python's objects beside the key and the values


class _Keys(Container[Data]):
    """Tells mypy that `in` takes text too. It asks only the first base class that is a container."""


class KeyMapping(_Keys, Mapping[bytes, KeyValue]):
    """A mapping of whole keys, which may also be looked up as text."""

    @abstractmethod
    def _find(self, key: bytes) -> KeyValue | None: ...

    def __getitem__(self, key: Data) -> KeyValue:
        item = self.get(key)
        if item is None:
            raise KeyError(key)
        return item

    def __contains__(self, key: object) -> bool:
        return isinstance(key, Data) and self.get(key) is not None

    @overload
    def get(self, key: Data) -> KeyValue | None: ...
    @overload
    def get[T](self, key: Data, default: T) -> KeyValue | T: ...
    def get(self, key: Data, default: object = None) -> object:
        """Return a key with its value and revisions, or `default` if it does not exist."""
        return self._find(to_bytes(key, "key")) or default

    @overload
    def get_text(self, key: Data) -> str | None: ...
    @overload
    def get_text[T](self, key: Data, default: T) -> str | T: ...
    def get_text(self, key: Data, default: object = None) -> object:
        """Return a key's value as text, or `default` if the key does not exist."""
        item = self.get(key)
        return default if item is None else item.text


class MirrorSnapshot(KeyMapping):
    """The keys of a mirror at `revision`, in order. It never changes."""

    def __init__(self, revision: int, items: dict[bytes, KeyValue]) -> None:
        self.revision = revision
        self._items = items

    def __repr__(self) -> str:
        return f"<MirrorSnapshot of {len(self)} keys at revision {self.revision}>"

    def __len__(self) -> int:
        return len(self._items)

    def __iter__(self) -> Iterator[bytes]:
        return iter(sorted(self._items))

    def _find(self, key: bytes) -> KeyValue | None:
        return self._items.get(key)


def difference(old: dict[bytes, KeyValue], new: dict[bytes, KeyValue], revision: int) -> Change:
    """Return the change from `old` to `new`, which is the state at `revision`."""
    events = [Event("put", item, old.get(key)) for key, item in new.items() if item != old.get(key)]
    for key in old.keys() - new.keys():
        events.append(Event("delete", KeyValue(key, b"", 0, revision, 0, 0), old[key]))
    return _merged_change(revision, events)


def _merged_change(revision: int, events: Iterable[Event]) -> Change:
    return Change(revision, tuple(sorted(events, key=lambda event: event.key)), merged=True)


def _cost(change: Change) -> int:
    items = [item for event in change.events for item in (event.kv, event.previous) if item]
    return sum(len(item.key) + len(item.value) for item in items) + len(change.events) * EVENT_OVERHEAD_BYTES


class Backlog:
    """One reader's unread changes. Beyond `BACKLOG_BYTES_MAX`, it keeps one event for each key."""

    def __init__(self) -> None:
        self._changes: deque[tuple[Change, int]] = deque()  # each with its cost
        self._size_bytes = 0
        self._overflow: dict[bytes, Event] = {}
        self._overflow_revision = 0  # 0 while nothing has overflowed

    def __bool__(self) -> bool:
        return bool(self._changes or self._overflow_revision)

    def put_first(self, change: Change) -> None:
        """Add the change that holds all keys. The mirror has them anyway, so they do not count."""
        self._changes.appendleft((change, 0))

    def put(self, change: Change) -> None:
        if self._size_bytes < BACKLOG_BYTES_MAX and not self._overflow_revision:
            cost = _cost(change)
            self._changes.append((change, cost))
            self._size_bytes += cost
            return
        self._overflow_revision = change.revision
        for event in change.events:
            previous = self._overflow.pop(event.key, event).previous
            if event.type == "put" or previous is not None:
                self._overflow[event.key] = event._replace(previous=previous)

    def take(self) -> Change | None:
        if self._changes:
            change, cost = self._changes.popleft()
            self._size_bytes -= cost
            return change
        if not self._overflow_revision:
            return None
        change = _merged_change(self._overflow_revision, self._overflow.values())
        self._overflow, self._overflow_revision = {}, 0
        return change
