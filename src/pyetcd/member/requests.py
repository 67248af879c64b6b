"""Requests under way: their IDs, their envelope in the raft log, and who waits for them.

A proposal is an `InternalRaftRequest`: a header with a request ID unique in the cluster, and one inner
request whose bytes
are those the client sent, spliced in. When the entry comes back committed, the header's bytes say whether
somebody here
waits for it; then the parsed request is used again instead of being parsed anew (1.5 us saved a put).

Rules that hold here:

* An ID is never used twice: two bytes of member ID, five of start-up time in ms, one of counter that runs
  over into the time,
  as etcd's idutil builds them.
* Every waiter is called exactly once: with the answer, with the error, or with a timeout. One that lasts is
  called again with the answer if its entry is applied after that.
* Nobody waits for longer than its client does.
* The waiters are bounded in number and in bytes; beyond that a request is refused with etcd's "too many
  requests".
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final, Generic, TypeVar

from pyetcd._native import Meta
from pyetcd.auth.caller import Caller
from pyetcd.mvcc.answer import Answer
from pyetcd.proto import errors
from pyetcd.proto.plain_put import Request
from pyetcd.proto.splice import AscendingVarint, varint, varint_end, varint_of

Token = TypeVar("Token")
Done = Callable[[Token, Answer | None, Exception | None], None]

MAX_WAITING: Final = 100_000
MAX_WAITING_BYTES: Final = 512 << 20
LASTING_MAX: Final = 1000  # waiters that have been told an error and still want to hear of their entry
YOUNG_SECONDS: Final = 0.1  # nobody's own deadline is looked at before

_HEADER_TAG: Final = b"\xa2\x06"  # field 100 of InternalRaftRequest, length-delimited
_ID_TAG: Final = b"\x08"  # field 1 of RequestHeader, varint


class RequestIds:
    """Generates request IDs, and lease IDs where the client chose none."""

    def __init__(self, member_id: int, unix_ms: int) -> None:
        self._prefix = (member_id & 0xFFFF) << 48
        self._suffix = (unix_ms & 0xFFFFFFFFFF) << 8
        self._varint = AscendingVarint()

    def next(self) -> int:
        self._suffix = (self._suffix + 1) & 0xFFFFFFFFFFFF
        return self._prefix | self._suffix

    def next_varint(self) -> bytes:
        """`next`, encoded."""
        return self._varint(self.next())


class Command:
    """The parsed request of a log entry, with the entry's `data`."""

    __slots__ = ("caller", "data", "is_awaited", "kind", "request")

    def __init__(self, kind: int, request: Request, data: bytes) -> None:
        self.kind = kind  # field number within InternalRaftRequest
        self.request = request
        self.data = data
        self.is_awaited = False  # if not, `caller` has not been read from the entry
        self.caller: Caller | None = None  # None: anonymous, or authentication was off


class Waiter(Command, Generic[Token]):
    """A request that this member has proposed, and the callback that waits for its answer."""

    __slots__ = ("done", "lasts", "meta", "since", "token")

    def __init__(
        self,
        kind: int,
        request: Request,
        data: bytes,
        done: Done[Token],
        token: Token,
        since: float,
        caller: Caller | None,
        meta: Meta | None,
    ) -> None:
        super().__init__(kind, request, data)
        self.is_awaited = True
        self.done = done
        self.token = token
        self.since = since  # loop time, seconds
        self.caller = caller
        self.meta = meta  # of the call that asks for it
        self.lasts = False

    def is_too_late(self, waited_seconds: float) -> bool:
        """Whether its client has stopped waiting, by what it said when it asked."""
        timeout_seconds = None if self.meta is None else self.meta.timeout_seconds
        return timeout_seconds is not None and waited_seconds >= timeout_seconds


class Waiters:
    """Who waits for which entry, by the bytes of the entry's header, in the order they came.

    `failed` counts those that were told that their entry will not come; `on_failed` is called for each.
    """

    def __init__(self, ids: RequestIds, timeout_seconds: float) -> None:
        self._ids = ids
        self.header_bytes = len(_HEADER_TAG) + 1 + len(_ID_TAG) + len(ids.next_varint())
        self._timeout_seconds = timeout_seconds
        self._by_header: dict[bytes, Waiter[Any]] = {}
        self._lasting: dict[bytes, Waiter[Any]] = {}  # those that have been told an error
        self.bytes = 0
        self.failed = 0
        self.on_failed: Callable[[Waiter[Any]], object] = lambda waiter: None

    def __len__(self) -> int:
        return len(self._by_header)

    def add(
        self,
        kind: int,
        tag: bytes,
        payload: bytes,
        request: Request,
        done: Done[Token],
        token: Token,
        now: float,
        caller: Caller | None = None,
        meta: Meta | None = None,
    ) -> bytes:
        """Register a request and return the entry's data. `tag` is the encoded tag of its field. Raises
        TOO_MANY_REQUESTS."""
        if len(self._by_header) >= MAX_WAITING or self.bytes > MAX_WAITING_BYTES:
            raise errors.TOO_MANY_REQUESTS
        header = _ID_TAG + self._ids.next_varint()
        if caller is not None:
            header += caller.encoded
        data = b"".join((_HEADER_TAG, varint(len(header)), header, tag, varint(len(payload)), payload))
        self._by_header[header] = Waiter(kind, request, data, done, token, now, caller, meta)
        self.bytes += len(data)
        return data

    def outlast(self, data: bytes) -> None:
        """Whoever waits for this entry is to hear of its answer also after an error: the entry may be in the
        log already, out of reach."""
        self._by_header[_header_of(data)].lasts = True

    def take(self, data: bytes) -> Waiter[Any] | None:
        """The waiter for a committed entry, which waits no longer."""
        header = _header_of(data)
        waiter = self._by_header.pop(header, None)
        if waiter is not None:
            self.bytes -= len(waiter.data)
        elif self._lasting:
            waiter = self._lasting.pop(header, None)
        return waiter

    def drop(self, data: bytes, error: Exception) -> None:
        """Nobody is to wait for this entry any more: its proposal was refused, or its client has gone."""
        header = _header_of(data)
        waiter = self._by_header.pop(header, None)
        if waiter is None:
            return
        self.bytes -= len(waiter.data)
        if waiter.lasts:
            if len(self._lasting) >= LASTING_MAX:
                del self._lasting[next(iter(self._lasting))]
            self._lasting[header] = waiter
        self.failed += 1
        self.on_failed(waiter)
        waiter.done(waiter.token, None, error)

    def entries_of(self, calls: Collection[int]) -> set[bytes]:
        """What these calls wait for. Looks at everybody who waits."""
        waiting = self._by_header.values()
        return {each.data for each in waiting if isinstance(each.token, int) and each.token in calls}

    def expire(self, now: float, error: Callable[[Waiter[Any]], Exception]) -> list[bytes]:
        """Fail those that have waited too long, or longer than their clients wanted to; returns the data of
        their entries."""
        late: list[Waiter[Any]] = []
        for waiter in self._by_header.values():
            waited = now - waiter.since
            if waited < YOUNG_SECONDS:
                break
            if waited >= self._timeout_seconds or waiter.is_too_late(waited):
                late.append(waiter)
        for waiter in late:
            self.drop(waiter.data, error(waiter))
        return [waiter.data for waiter in late]

    def fail_all(self, error: Exception) -> list[bytes]:
        """Fail everybody; returns the data of their entries."""
        entries = [waiter.data for waiter in self._by_header.values()]
        for data in entries:
            self.drop(data, error)
        return entries


def _header_of(data: bytes) -> bytes:
    """The bytes of the header of an entry; none where it begins with something else."""
    if data[:2] != _HEADER_TAG or len(data) < 4:
        return b""
    if data[2] < 0x80:
        return data[3 : 3 + data[2]]
    behind = varint_end(data, 2, len(data))  # a long name
    return data[behind : behind + varint_of(data, 2, behind)] if behind else b""
