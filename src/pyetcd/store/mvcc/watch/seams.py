"""The protocols through which the watch hub uses the store, the wire and the loop."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from pyetcd.store.mvcc.change import Change
from pyetcd.store.mvcc.seams import Watchers


class Events(Protocol):
    """The change history from some revision on, in revision order (`events.EventReader`)."""

    @property
    def next_revision(self) -> int:
        """Every change of the revisions before this one has been read."""

    def read(self, current: int, limit: int) -> list[Change]:
        """Return up to `limit` changes of revisions up to `current`.

        The last revision may be incomplete. The list is empty if nothing can be read yet.
        """


class History(Protocol):
    """The part of `store.Store` that watchers need."""

    @property
    def revision(self) -> int: ...
    @property
    def compact_revision(self) -> int: ...
    @property
    def kept_revision(self) -> int: ...
    def keep_history_for(self, watchers: Watchers) -> None: ...
    def events(self, start_revision: int) -> Events: ...
    def previous_record(self, change: Change) -> bytes | None:
        """The KeyValue a changed key had before; None when it had none, or when that is compacted."""

    def beyond_one_slice(self, changes: Iterable[Change]) -> Change | None:
        """Return the first change whose previous record no longer fits into a slice with those before it."""

    def has_previous(self, changes: Iterable[Change]) -> bool:
        """Return whether the previous records are in memory. If they are not, start paging them in."""


class Wire(Protocol):
    """The part of `_native.Server` that carries responses."""

    def send_many(self, messages: Sequence[tuple[int, bytes | Sequence[bytes]]]) -> list[int]: ...
    def send_fanout(self, calls: Sequence[int], body: bytes | Sequence[bytes]) -> list[int]: ...
    def send_part(self, call: int, data: Sequence[bytes], message_bytes: int) -> int: ...


class Clients(Protocol):
    """What the client port knows about the stream of a call."""

    def has_plenty(self, call: int) -> bool:
        """Whether there is memory for messages of the usual size."""

    def has_room(self, call: int, size_bytes: int) -> bool:
        """Whether there is memory to hold so much for it."""

    def copies(self, call: int) -> int:
        """How many copies it makes of a whole message, which other streams would share."""

    def end(self, call: int, code: int, message: str) -> None:
        """Finish it with a gRPC status, and close it in the hub."""

    def may_send_ahead(self, call: int) -> bool:
        """Whether there is memory for more, although it is full."""

    def holds_history(self, call: int) -> bool:
        """Whether a compaction should wait for it."""


class Timer(Protocol):
    def cancel(self) -> None: ...


class Loop(Protocol):
    """The part of the running loop that is used; times in seconds."""

    def time(self) -> float: ...
    def call_soon(self, callback: Callable[[], None]) -> object: ...
    def call_later(self, delay: float, callback: Callable[[], None]) -> Timer: ...


class Chance(Protocol):
    """The part of `random.Random` that is used."""

    def random(self) -> float: ...


Header = Callable[[int], bytes]
"""Returns the encoded response header (field 1) for a revision. The provider should cache it."""
