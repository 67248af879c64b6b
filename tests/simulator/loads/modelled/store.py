"""The model of etcd's store: every version of every key, and what each request does to them.

It follows etcd's rules in the plainest way, and shares no code with `pyetcd.store.mvcc`. It forgets nothing.
What is compacted and which leases exist is not part of the history, so each request is given that as `Given`.
"""

from __future__ import annotations

import operator
from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from pyetcd.proto import errors
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    ResponseHeader,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)

Request = RangeRequest | PutRequest | DeleteRangeRequest | TxnRequest
Response = RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse

NO_END = b"\0"
SORTED_BY = ("key", "version", "create_revision", "mod_revision", "value")  # by RangeRequest.SortTarget
COMPARED = ("version", "create_revision", "mod_revision", "value", "lease")  # by Compare.CompareTarget
RELATIONS = (operator.eq, operator.gt, operator.lt, operator.ne)  # by Compare.CompareResult
RESPONSE_FIELDS = {
    RangeResponse: "response_range",
    PutResponse: "response_put",
    DeleteRangeResponse: "response_delete_range",
    TxnResponse: "response_txn",
}


def covers(key: bytes, end: bytes, other: bytes) -> bool:
    """Whether `other` is in the range that a request names by `key` and `end`."""
    return other == key if not end else key <= other and (end == NO_END or other < end)


class Store:
    """The history from revision `first` on."""

    def __init__(self, first: int) -> None:
        self.first = self.revision = first
        self.events: dict[int, list[Event]] = {}  # by revision, without `prev_kv`
        self.last_keys: dict[int, bytes] = {}  # the greatest key that each revision changes
        self._versions: dict[bytes, tuple[list[int], list[KeyValue | None]]] = {}
        self._keys: list[bytes] = []

    def begin_with(self, kvs: Iterable[KeyValue]) -> None:
        """Set the keys at the first revision."""
        self._versions = {kv.key: ([self.first], [kv]) for kv in kvs}
        self._keys = sorted(self._versions)

    def append(self, events: list[Event]) -> None:
        """Add the next revision."""
        self.revision += 1
        self.events[self.revision] = events
        self.last_keys[self.revision] = max(event.kv.key for event in events)
        for event in events:
            key = event.kv.key
            if key not in self._versions:
                self._versions[key] = [], []
                insort(self._keys, key)
            revisions, versions = self._versions[key]
            revisions.append(self.revision)
            versions.append(event.kv if event.type == Event.PUT else None)

    def get(self, key: bytes, revision: int) -> KeyValue | None:
        revisions, versions = self._versions.get(key, ((), ()))
        place = bisect_right(revisions, revision)
        return versions[place - 1] if place else None

    def range(self, key: bytes, end: bytes, revision: int) -> list[KeyValue]:
        stop = len(self._keys) if end == NO_END else bisect_left(self._keys, end or key + b"\0")
        found = (self.get(each, revision) for each in self._keys[bisect_left(self._keys, key) : stop])
        return [kv for kv in found if kv is not None]

    def previous(self, event: Event) -> KeyValue | None:
        """The `prev_kv` of an event. One that creates its key has none."""
        return None if event.kv.version == 1 else self.get(event.kv.key, event.kv.mod_revision - 1)


class Given(NamedTuple):
    compact_revision: int
    has_lease: Callable[[int], bool]


class Execution:
    """One request on the store at `revision`. It leaves the store as it is, and gathers its `events`."""

    def __init__(self, store: Store, revision: int, given: Given) -> None:
        self.events: list[Event] = []
        self._store = store
        self._revision = revision
        self._given = given
        self._written: dict[bytes, KeyValue | None] = {}

    def run(self, request: Request) -> Response:
        """Return the response, whose header has only the revision. Raises EtcdError."""
        if not isinstance(request, TxnRequest):
            self._check(request)
            return self._do(request)
        for operation in self._taken(request):
            self._check(operation)
            if isinstance(operation, RangeRequest) and operation.revision < 0 < self._given.compact_revision:
                raise errors.COMPACTED  # only here does etcd take a negative revision for an old one
        response = self._txn(request)
        response.header.CopyFrom(self._header())
        return response

    def _header(self) -> ResponseHeader:
        return ResponseHeader(revision=self._revision + bool(self.events))

    def _now(self, key: bytes, end: bytes) -> list[KeyValue]:
        """The keys of a range, with the changes of this request so far."""
        kvs: Mapping[bytes, KeyValue | None] = {
            **{kv.key: kv for kv in self._store.range(key, end, self._revision)},
            **{each: kv for each, kv in self._written.items() if covers(key, end, each)},
        }
        return [kv for each in sorted(kvs) if (kv := kvs[each]) is not None]

    # Before anything changes

    def _holds(self, compare: Compare) -> bool:
        kvs = self._store.range(compare.key, compare.range_end, self._revision)
        if not kvs and compare.target == Compare.VALUE:
            return False
        if compare.result >= len(RELATIONS):
            return True
        relation = RELATIONS[compare.result]
        if compare.target >= len(COMPARED):
            return relation(0, 0)
        field = COMPARED[compare.target]
        return all(relation(getattr(kv, field), getattr(compare, field)) for kv in kvs or [KeyValue()])

    def _branch(self, request: TxnRequest) -> tuple[bool, list[Request]]:
        succeeded = all(map(self._holds, request.compare))
        chosen = request.success if succeeded else request.failure
        return succeeded, [getattr(operation, operation.WhichOneof("request")) for operation in chosen]

    def _taken(self, request: Request) -> list[Request]:
        """The operations that a request comes to, without the transactions around them."""
        if not isinstance(request, TxnRequest):
            return [request]
        return [each for operation in self._branch(request)[1] for each in self._taken(operation)]

    def _check(self, request: Request) -> None:
        if isinstance(request, PutRequest):
            if request.lease and not self._given.has_lease(request.lease):
                raise errors.LEASE_NOT_FOUND
            is_missing = self._store.get(request.key, self._revision) is None
            if is_missing and (request.ignore_value or request.ignore_lease):
                raise errors.KEY_NOT_FOUND
        elif isinstance(request, RangeRequest):
            if request.revision > self._revision:
                raise errors.FUTURE_REVISION
            if 0 < request.revision < self._given.compact_revision:
                raise errors.COMPACTED

    # The operations

    def _do(self, request: Request) -> Response:
        if isinstance(request, RangeRequest):
            return self._range(request)
        if isinstance(request, PutRequest):
            return self._put(request)
        return self._delete(request) if isinstance(request, DeleteRangeRequest) else self._txn(request)

    def _txn(self, request: TxnRequest) -> TxnResponse:
        succeeded, operations = self._branch(request)
        responses = [ResponseOp(**{RESPONSE_FIELDS[type(each)]: each}) for each in map(self._do, operations)]
        return TxnResponse(header=ResponseHeader(), succeeded=succeeded, responses=responses)

    def _put(self, request: PutRequest) -> PutResponse:
        revision = self._revision + 1
        [old] = self._now(request.key, b"") or [KeyValue(create_revision=revision)]
        kv = self._written[request.key] = KeyValue(
            key=request.key,
            create_revision=old.create_revision,
            mod_revision=revision,
            version=old.version + 1,
            value=old.value if request.ignore_value else request.value,
            lease=old.lease if request.ignore_lease else request.lease,
        )
        self.events.append(Event(kv=kv))
        return PutResponse(header=self._header(), prev_kv=old if request.prev_kv and old.version else None)

    def _delete(self, request: DeleteRangeRequest) -> DeleteRangeResponse:
        kvs = self._now(request.key, request.range_end)
        for kv in kvs:
            self._written[kv.key] = None
            self.events.append(deletion(kv.key, self._revision + 1))
        listed = kvs if request.prev_kv else ()
        return DeleteRangeResponse(header=self._header(), deleted=len(kvs), prev_kvs=listed)

    def _range(self, request: RangeRequest) -> RangeResponse:
        if request.revision > 0:
            kvs = self._store.range(request.key, request.range_end, request.revision)
        else:
            kvs = self._now(request.key, request.range_end)
        response = RangeResponse(header=self._header(), count=len(kvs))
        if request.count_only:
            return response
        limit = request.limit if request.limit > 0 else len(kvs)
        if has_filters(request):
            kvs = [kv for kv in kvs if _passes(request, kv)]
        is_descending = request.sort_order == RangeRequest.DESCEND
        kvs.sort(key=operator.attrgetter(SORTED_BY[request.sort_target]), reverse=is_descending)
        response.more = len(kvs) > limit
        response.kvs.extend(kvs[:limit])
        for kv in response.kvs if request.keys_only else ():
            kv.value = b""
        return response


def deletion(key: bytes, revision: int) -> Event:
    return Event(type=Event.DELETE, kv=KeyValue(key=key, mod_revision=revision))


def has_filters(request: RangeRequest) -> bool:
    modified = request.min_mod_revision or request.max_mod_revision
    return bool(modified or request.min_create_revision or request.max_create_revision)


def _passes(request: RangeRequest, kv: KeyValue) -> bool:
    bounds = (
        (request.min_mod_revision, kv.mod_revision, request.max_mod_revision),
        (request.min_create_revision, kv.create_revision, request.max_create_revision),
    )
    return all(low <= revision <= (high or revision) for low, revision, high in bounds)
