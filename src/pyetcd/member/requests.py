"""Tracks proposed requests: their IDs, their envelope in the raft log, and the callbacks that wait for them.

A proposal is an `InternalRaftRequest`: a header with a request ID that is unique in the cluster, followed by
the request in its canonical encoding (`proto/strict.py`). When the entry is committed, its header bytes
identify the local waiter, if there is one. Its parsed request is then reused, which saves 1.5 us per put.

Rules that hold here:

* An ID is never reused. As in etcd's idutil, it has two bytes of member ID, five of start-up time in ms, and
  a one-byte counter that overflows into the time.
* Every waiter is called exactly once: with the answer, an error or a timeout.
* No waiter outlives its client's deadline.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final

from pyetcd._native import Meta
from pyetcd.proto.plain_put import Request
from pyetcd.proto.splice import MORE, SMALL, varint, varint_end, varint_of
from pyetcd.store.auth.caller import Caller
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.left_out import LeftOut

type Done[Token] = Callable[[Token, Answer | None, Exception | None], None]

MAX_WAITING = 100_000  # beyond it, `Writes` refuses senders that have a backlog
YOUNG_SECONDS: Final = 0.1  # deadlines of younger waiters are not checked
QUEUED: Final = 0  # as a waiter's term: it waits in the queue, and no other copy of it can commit
UNBOUND: Final = -1  # as a waiter's term: it is proposed, and must not be repeated

_HEADER_TAG: Final = b"\xa2\x06"  # field 100 of InternalRaftRequest, length-delimited
_ID_TAG: Final = b"\x08"  # field 1 of RequestHeader, varint
_PUT_TAG: Final = 0x22
_DELETE_RANGE_TAG: Final = 0x2A
_TXN_TAG: Final = 0x32


class RequestIds:
    """Generates request IDs, and lease IDs where the client chose none."""

    def __init__(self, member_id: int, unix_ms: int) -> None:
        self._prefix = (member_id & 0xFFFF) << 48
        self._suffix = (unix_ms & 0xFFFFFFFFFF) << 8
        self._high = -1  # the suffix without its low 14 bits, for which `_tail` was encoded
        self._tail = b""

    def next(self) -> int:
        self._suffix = (self._suffix + 1) & 0xFFFFFFFFFFFF
        return self._prefix | self._suffix

    def next_varint(self) -> bytes:
        """`next`, encoded. Most calls avoid arithmetic on the whole ID, which allocates."""
        suffix = self._suffix = (self._suffix + 1) & 0xFFFFFFFFFFFF
        if suffix >> 14 != self._high:
            self._high = suffix >> 14
            self._tail = varint((self._prefix | suffix) >> 14)
        return MORE[suffix & 0x3FFF] + self._tail if self._tail != b"\0" else SMALL[suffix]


class LoggedRequest:
    """The parsed request of a log entry, with the entry's `data`."""

    __slots__ = ("caller", "data", "is_awaited", "kind", "left_out", "request")

    def __init__(self, kind: int, request: Request, data: bytes) -> None:
        self.kind = kind  # field number within InternalRaftRequest
        self.request = request
        self.data = data
        self.is_awaited = False  # if not, `caller` has not been read from the entry
        self.caller: Caller | None = None  # None: anonymous, or authentication was off
        self.left_out: LeftOut | None = None  # set if its client takes the answer in pieces


class Waiter[Token](LoggedRequest):
    """A request that this member has proposed, and the callback that waits for its answer."""

    __slots__ = ("call", "done", "may_repeat", "meta", "moved", "sender", "since", "term", "token")

    def __init__(
        self,
        kind: int,
        request: Request,
        data: bytes,
        done: Done[Token],
        token: Token,
        since: float,
        caller: Caller | None,
        call: int | None,
        meta: Meta | None,
        sender: int,
    ) -> None:
        super().__init__(kind, request, data)
        self.is_awaited = True
        self.done = done
        self.token = token
        self.since = since  # loop time, seconds
        self.moved = since  # the request timeout counts from here
        self.caller = caller
        self.call = call  # None unless `done` answers a client's call
        self.meta = meta  # of the client's call
        self.sender = sender  # in the queue of proposals
        self.term = QUEUED  # or UNBOUND, or the only term in which it can enter the log
        self.may_repeat = True  # if its entry is refused for an old auth revision

    def is_too_late(self, waited_seconds: float) -> bool:
        """Whether the timeout that the client sent has passed."""
        timeout_seconds = None if self.meta is None else self.meta.timeout_seconds
        return timeout_seconds is not None and waited_seconds >= timeout_seconds


class Waiters:
    """The waiters, keyed by the bytes of their entry's header, in order of arrival.

    `failed` counts the waiters dropped before their entry was applied. `on_failed` is called for each.
    """

    def __init__(self, ids: RequestIds, timeout_seconds: float) -> None:
        self._ids = ids
        self.header_bytes = len(_HEADER_TAG) + 1 + len(_ID_TAG) + len(ids.next_varint())
        self._timeout_seconds = timeout_seconds
        self._by_header: dict[bytes, Waiter[Any]] = {}
        self.bytes = 0
        self.failed = 0
        self.on_failed: Callable[[Waiter[Any]], object] = lambda waiter: None

    def __len__(self) -> int:
        return len(self._by_header)

    def add[Token](
        self,
        kind: int,
        tag: bytes,
        payload: bytes,
        request: Request,
        done: Done[Token],
        token: Token,
        now: float,
        caller: Caller | None,
        call: int | None = None,
        meta: Meta | None = None,
        sender: int = 0,
        left_out: LeftOut | None = None,
    ) -> bytes:
        """Register a request and return the entry's data. `tag` is the encoded tag of its field."""
        header = _ID_TAG + self._ids.next_varint()
        if caller is not None:
            header += caller.encoded
        data = b"%b%b%b%b%b%b" % (
            _HEADER_TAG,
            varint(len(header)),
            header,
            tag,
            varint(len(payload)),
            payload,
        )
        waiter = Waiter(kind, request, data, done, token, now, caller, call, meta, sender)
        waiter.left_out = left_out
        self._by_header[header] = waiter
        self.bytes += len(data)
        return data

    def renew(self, waiter: Waiter[Any], caller: Caller | None) -> None:
        """Register a waiter again, with an entry for `caller`. No copy of its former entry may be left."""
        self.take(waiter.data)
        former = len(_header_of(waiter.data))
        request = waiter.data[len(_HEADER_TAG) + len(varint(former)) + former :]
        header = _ID_TAG + self._ids.next_varint() + (b"" if caller is None else caller.encoded)
        waiter.data = b"%b%b%b%b" % (_HEADER_TAG, varint(len(header)), header, request)
        waiter.caller, waiter.term = caller, QUEUED
        self._by_header[header] = waiter
        self.bytes += len(waiter.data)

    def all(self) -> list[Waiter[Any]]:
        return list(self._by_header.values())

    def note_proposed(self, batch: list[bytes], term: int) -> None:
        """Give `term` to the waiters of proposals that leave the queue. Followers' proposals have none."""
        for data in batch:
            waiter = self.find(data)
            if waiter is not None and waiter.data is data:
                waiter.term = term

    def has_term(self, term: int) -> bool:
        return any(waiter.term == term for waiter in self._by_header.values())

    def with_term(self, term: int) -> list[Waiter[Any]]:
        """Return the waiters that have this term, the oldest first. This scans all waiters."""
        return [waiter for waiter in self._by_header.values() if waiter.term == term]

    def take(self, data: bytes) -> Waiter[Any] | None:
        """Remove and return the waiter for a committed entry, if there is one."""
        header = _header_of(data)
        waiter = self._by_header.get(header)  # compiled, `pop` is a slow method call
        if waiter is not None:
            del self._by_header[header]
            self.bytes -= len(waiter.data)
        return waiter

    def drop(self, data: bytes, error: Exception) -> None:
        """Fail this entry's waiter, because the proposal was refused, timed out or was abandoned."""
        header = _header_of(data)
        waiter = self._by_header.pop(header, None)
        if waiter is None:
            return
        self.bytes -= len(waiter.data)
        self.failed += 1
        self.on_failed(waiter)
        waiter.done(waiter.token, None, error)

    def entries_of(self, calls: Collection[int]) -> set[bytes]:
        """Return the data of the entries that these calls wait for. This scans all waiters."""
        waiting = self._by_header.values()
        return {each.data for each in waiting if each.call in calls}

    def find(self, data: bytes) -> Waiter[Any] | None:
        return self._by_header.get(_header_of(data))

    def expire(self, now: float, error: Callable[[Waiter[Any]], Exception]) -> list[bytes]:
        """Fail the waiters past the request timeout or their client's. Return their entries' data."""
        late: list[Waiter[Any]] = []
        for waiter in self._by_header.values():
            waited = now - waiter.since
            if waited < YOUNG_SECONDS:
                break
            if now - waiter.moved >= self._timeout_seconds or waiter.is_too_late(waited):
                late.append(waiter)
        for waiter in late:
            self.drop(waiter.data, error(waiter))
        return [waiter.data for waiter in late]

    def fail_all(self, error: Exception) -> list[bytes]:
        """Fail all waiters, and return their entries' data."""
        entries = [waiter.data for waiter in self._by_header.values()]
        for data in entries:
            self.drop(data, error)
        return entries


def first_tag(data: bytes) -> int:
    """Return the first byte of an entry's request, or 0. We put the header before it, and Go etcd behind."""
    at = 0
    if data.startswith(_HEADER_TAG) and (behind := varint_end(data, 2, len(data))):
        at = behind + varint_of(data, 2, behind)
    return data[at] if at < len(data) else 0


def is_of_keys(data: bytes) -> bool:
    """Return whether an entry is a put, a deletion or a transaction, without parsing it."""
    return first_tag(data) in (_PUT_TAG, _DELETE_RANGE_TAG, _TXN_TAG)


def _header_of(data: bytes) -> bytes:
    """Return an entry's header bytes, or empty bytes if it does not begin with a header."""
    if not data.startswith(_HEADER_TAG) or len(data) < 4:
        return b""
    if data[2] < 0x80:
        return data[3 : 3 + data[2]]
    behind = varint_end(data, 2, len(data))  # a long user name needs a multi-byte length
    return data[behind : behind + varint_of(data, 2, behind)] if behind else b""
