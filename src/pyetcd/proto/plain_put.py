"""Parses frequent requests without protobuf: puts, gets, simple transactions and new watches.

With the matching paths in `store.mvcc`, this saves 11% of a member's CPU for puts, 20% for gets, 22% for
guarded updates, 37% for transactions of 128 puts, and 15% for creating watchers.

A function returns None for anything unusual: fields that are reordered, repeated, overlong or unknown, flags,
negative numbers and malformed bytes. The caller then uses protobuf. A write is accepted only in its canonical
encoding, which spells out no default value, because its bytes go into the log as they are (see `strict`).
"""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from pyetcd.base.runtime.compiler_hints import mypyc_attr
from pyetcd.proto.rpc_pb2 import Compare, PutRequest, RangeRequest, RequestOp, TxnRequest
from pyetcd.proto.splice import varint_end, varint_of

_KEY: Final = 0x0A  # field 1, bytes
_VALUE: Final = 0x12  # field 2, bytes
_LEASE: Final = 0x18  # field 3, varint
_PUT: Final = 0x22  # InternalRaftRequest.put, field 4
_HEADER: Final = b"\xa2\x06"  # InternalRaftRequest.header, field 100
_ID: Final = 0x08  # RequestHeader.ID, field 1
_USERNAME: Final = 0x12  # RequestHeader.username, field 2
_AUTH_REVISION: Final = 0x18  # RequestHeader.auth_revision, field 3
_TXN: Final = 0x32  # InternalRaftRequest.txn, field 6
_COMPARE: Final = 0x0A  # TxnRequest.compare, field 1
_SUCCESS: Final = 0x12  # TxnRequest.success, field 2
_FAILURE: Final = 0x1A  # TxnRequest.failure, field 3
_TARGET_MOD: Final = b"\x10\x02"  # Compare.target = MOD; the result EQUAL is 0 and so omitted
_COMPARED_KEY: Final = 0x1A  # Compare.key, field 3
_MOD_REVISION: Final = 0x30  # Compare.mod_revision, field 6
_REQUEST_RANGE: Final = 0x0A  # RequestOp.request_range, field 1
_REQUEST_PUT: Final = 0x12  # RequestOp.request_put, field 2
_SERIALIZABLE: Final = b"\x38\x01"  # RangeRequest.serializable, field 7
_CREATE: Final = 0x0A  # WatchRequest.create_request, field 1
_RANGE_END: Final = 0x12  # WatchCreateRequest.range_end, field 2
_START_REVISION: Final = 0x18  # field 3
_PROGRESS_NOTIFY: Final = 0x20  # field 4
_PREV_KV: Final = 0x30  # field 6
_WATCH_ID: Final = 0x38  # field 7
_FRAGMENT: Final = 0x40  # field 8
_NONE: Final = -1
PLAIN_PUTS_MAX: Final = 4096  # bounds the work on a request that is refused for its length afterwards


@mypyc_attr(acyclic=True, free_list_len=1)
class PlainPut:
    """A PutRequest that has only a key, a value and a lease."""

    __slots__ = ("key", "lease", "value")

    def __init__(self, key: bytes, value: bytes, lease: int) -> None:
        self.key = key
        self.value = value
        self.lease = lease

    def message(self) -> PutRequest:
        return PutRequest(key=self.key, value=self.value, lease=self.lease)


@mypyc_attr(acyclic=True, free_list_len=1)
class PlainGet:
    """A RangeRequest for the latest state of one key."""

    __slots__ = ("key", "serializable")

    def __init__(self, key: bytes, serializable: bool) -> None:
        self.key = key
        self.serializable = serializable

    def message(self) -> RangeRequest:
        return RangeRequest(key=self.key, serializable=self.serializable)


@mypyc_attr(acyclic=True, free_list_len=1)
class PlainUpdate:
    """A TxnRequest that puts a key if it has `mod_revision`. With `else_get`, it reads the key otherwise."""

    __slots__ = ("else_get", "mod_revision", "put")

    def __init__(self, mod_revision: int, put: PlainPut, else_get: bool) -> None:
        self.mod_revision = mod_revision
        self.put = put
        self.else_get = else_get

    def message(self) -> TxnRequest:
        key = self.put.key
        return TxnRequest(
            compare=[Compare(key=key, target=Compare.MOD, mod_revision=self.mod_revision)],
            success=[RequestOp(request_put=self.put.message())],
            failure=[RequestOp(request_range=RangeRequest(key=key))] if self.else_get else [],
        )


class PlainPuts:
    """A TxnRequest without conditions that has only plain puts, of different keys that are not empty."""

    __slots__ = ("puts",)

    def __init__(self, puts: list[PlainPut]) -> None:
        self.puts = puts

    def message(self) -> TxnRequest:
        return TxnRequest(success=[RequestOp(request_put=put.message()) for put in self.puts])


class PlainWatch:
    """The fields of a WatchCreateRequest."""

    __slots__ = (
        "fragment",
        "key",
        "no_delete",
        "no_put",
        "prev_kv",
        "progress_notify",
        "range_end",
        "start_revision",
        "watch_id",
    )

    def __init__(self) -> None:
        self.key = self.range_end = b""
        self.start_revision = self.watch_id = 0
        self.progress_notify = self.no_put = self.no_delete = self.prev_kv = self.fragment = False


type Request = Message | PlainPut | PlainUpdate | PlainPuts
"""A decoded request from the log."""


def plain_put(data: bytes, at: int, end: int) -> PlainPut | None:
    """The PutRequest in `data[at:end]`, if it is a plain one."""
    key = value = b""
    lease = 0
    if at < end and data[at] == _KEY:
        behind = _shortest_end(data, at + 1, end)
        if behind < 0 or not data[at + 1]:
            return None
        at = behind + varint_of(data, at + 1, behind)
        if at > end:
            return None
        key = data[behind:at]
    if at < end and data[at] == _VALUE:
        behind = _shortest_end(data, at + 1, end)
        if behind < 0 or not data[at + 1]:
            return None
        at = behind + varint_of(data, at + 1, behind)
        if at > end:
            return None
        value = data[behind:at]
    if at < end and data[at] == _LEASE:
        behind = _shortest_end(data, at + 1, end)
        if behind < 0 or not data[at + 1]:
            return None
        lease = varint_of(data, at + 1, behind)
        at = behind
    return PlainPut(key, value, lease) if at == end else None


def plain_get(data: bytes) -> PlainGet | None:
    end = _field_end(data, 0, len(data), _KEY)
    start = _content(data, 0, end, _KEY)
    if start < 0 or start == end or (end != len(data) and data[end:] != _SERIALIZABLE):
        return None
    return PlainGet(data[start:end], end != len(data))


def plain_watch(data: bytes) -> PlainWatch | None:
    """Return the creation in a WatchRequest, if it has no filters."""
    end = len(data)
    at = _content(data, 0, end, _CREATE)
    if at < 0:
        return None
    watch = PlainWatch()
    last = 0
    while at < end:
        tag = data[at]
        behind = _shortest_end(data, at + 1, end)
        if tag <= last or behind < 0:
            return None
        number = varint_of(data, at + 1, behind)
        last, at = tag, behind
        if tag == _KEY and number <= end - at:
            at += number
            watch.key = data[behind:at]
        elif tag == _RANGE_END and number <= end - at:
            at += number
            watch.range_end = data[behind:at]
        elif tag == _START_REVISION:
            watch.start_revision = number
        elif tag == _WATCH_ID:
            watch.watch_id = number
        elif tag == _PROGRESS_NOTIFY and number == 1:
            watch.progress_notify = True
        elif tag == _PREV_KV and number == 1:
            watch.prev_kv = True
        elif tag == _FRAGMENT and number == 1:
            watch.fragment = True
        else:
            return None
    return watch


def plain_update(data: bytes, at: int, end: int) -> PlainUpdate | None:
    """Return the TxnRequest in `data[at:end]` if it is a plain update of a key that is not empty."""
    success = _field_end(data, at, end, _COMPARE)
    failure = _field_end(data, success, end, _SUCCESS)
    put_at = _content(data, _content(data, success, failure, _SUCCESS), failure, _REQUEST_PUT)
    put = None if put_at < 0 else plain_put(data, put_at, failure)
    if put is None or not put.key:
        return None
    at = _content(data, at, success, _COMPARE)
    key_end = _field_end(data, at + 2, success, _COMPARED_KEY)
    if data[at : at + 2] != _TARGET_MOD or not _holds(data, at + 2, key_end, _COMPARED_KEY, put.key):
        return None
    if data[key_end] != _MOD_REVISION or _shortest_end(data, key_end + 1, success) != success:
        return None
    if failure != end:
        get_at = _content(data, _content(data, failure, end, _FAILURE), end, _REQUEST_RANGE)
        if not _holds(data, get_at, end, _KEY, put.key):
            return None
    return PlainUpdate(varint_of(data, key_end + 1, success), put, failure != end)


def plain_puts(data: bytes, at: int, end: int) -> PlainPuts | None:
    """Return the TxnRequest in `data[at:end]` if it is a batch of one or more plain puts."""
    puts: list[PlainPut] = []
    keys: set[bytes] = set()
    while at < end:
        stop = _field_end(data, at, end, _SUCCESS)
        put_at = _content(data, _content(data, at, stop, _SUCCESS), stop, _REQUEST_PUT)
        put = None if put_at < 0 else plain_put(data, put_at, stop)
        if put is None or not put.key or len(puts) == PLAIN_PUTS_MAX:
            return None
        puts.append(put)
        keys.add(put.key)
        at = stop
    return PlainPuts(puts) if puts and len(keys) == len(puts) else None


def plain_puts_of_entry(data: bytes) -> PlainPuts | None:
    at, end = _request_of_entry(data, _TXN)
    return None if at < 0 else plain_puts(data, at, end)


def plain_put_of_entry(data: bytes) -> PlainPut | None:
    at, end = _request_of_entry(data, _PUT)
    return None if at < 0 else plain_put(data, at, end)


def plain_update_of_entry(data: bytes) -> PlainUpdate | None:
    at, end = _request_of_entry(data, _TXN)
    return None if at < 0 else plain_update(data, at, end)


def _request_of_entry(data: bytes, tag: int) -> tuple[int, int]:
    """Return the span of the request in an InternalRaftRequest that has only this field and a plain header.
    Our header comes first, and Go's comes last."""
    end = len(data)
    if data[:2] == _HEADER:
        return _content(data, _header_end(data, 0, end), end, tag), end
    stop = _field_end(data, 0, end, tag)
    if stop < 0 or _header_end(data, stop, end) != end:
        return _NONE, _NONE
    return _content(data, 0, stop, tag), stop


def _field_end(data: bytes, at: int, end: int, tag: int) -> int:
    """Return the end of the length-delimited field `tag` at `at`; negative if there is none within `end`."""
    if at < 0 or at >= end or data[at] != tag:
        return _NONE
    behind = _shortest_end(data, at + 1, end)
    if behind < 0:
        return _NONE
    stop = behind + varint_of(data, at + 1, behind)
    return stop if stop <= end else _NONE


def _content(data: bytes, at: int, end: int, tag: int) -> int:
    """Return where the content of the field `tag` starts; negative unless the field fills `data[at:end]`."""
    if end < 0 or _field_end(data, at, end, tag) != end:
        return _NONE
    return varint_end(data, at + 1, end)


def _holds(data: bytes, at: int, end: int, tag: int, value: bytes) -> bool:
    start = _content(data, at, end, tag)
    return start >= 0 and data[start:end] == value


def _header_end(data: bytes, at: int, end: int) -> int:
    """Return the end of the header at `at`, or a negative number if it is missing or unusual."""
    start = at + 3
    if start > end or data[at : at + 2] != _HEADER or data[at + 2] >= 0x80:
        return _NONE
    stop = start + data[at + 2]
    if stop == start:
        return stop
    if stop > end or data[start] != _ID:
        return _NONE
    at = start + 1
    while at < stop and data[at] >= 0x80:
        at += 1
    at += 1
    if at > stop or at - start > 11:
        return _NONE
    return stop if at == stop else _caller_end(data, at, stop)


def _caller_end(data: bytes, at: int, stop: int) -> int:
    """Return `stop` if `data[at:stop]` holds only the caller's fields, and a negative number otherwise."""
    if data[at] == _USERNAME:
        behind = _shortest_end(data, at + 1, stop)
        if behind < 0:
            return _NONE
        at = behind + varint_of(data, at + 1, behind)
        if at > stop or not data[behind:at].isascii():
            return _NONE
    if at < stop and data[at] == _AUTH_REVISION:
        at = _shortest_end(data, at + 1, stop)
    return stop if at == stop else _NONE


def _shortest_end(data: bytes, at: int, end: int) -> int:
    """Like `varint_end`, but return a negative number for an invalid or overlong varint."""
    behind = varint_end(data, at, end)
    return behind if behind > 0 and (behind == at + 1 or data[behind - 1]) else _NONE
