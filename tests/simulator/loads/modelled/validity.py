"""The part of the model that refuses a request for its form, whatever the store holds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyetcd.proto import errors
from pyetcd.proto.errors import UNIMPLEMENTED, EtcdError
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from tests.simulator.loads.modelled.store import NO_END, SORTED_BY, Request, covers, has_filters


def validate(request: Request | None, operations_max: int) -> None:
    """Raise the EtcdError that a member gives before it looks at any key."""
    _validate(request, operations_max)
    if isinstance(request, TxnRequest):
        for branch in (request.success, request.failure):
            _overlaps(branch)
        for branch in (request.success, request.failure):
            _reuses(branch, [])


def validate_streamed(request: RangeRequest) -> None:
    _validate(request, 0)
    if request.sort_order and (request.sort_target or request.sort_order != RangeRequest.ASCEND):
        raise EtcdError(UNIMPLEMENTED, "RangeStream does not support custom sort orders")
    if has_filters(request):
        raise EtcdError(UNIMPLEMENTED, "RangeStream does not support revision filters")


def operations(branch: Sequence[RequestOp]) -> Iterator[Request | None]:
    for operation in branch:
        kind = operation.WhichOneof("request")
        yield None if kind is None else getattr(operation, kind)


def is_read_only(request: Request) -> bool:
    """Whether a request passes the log by. A nested transaction never does."""
    if not isinstance(request, TxnRequest):
        return isinstance(request, RangeRequest)
    return all(isinstance(each, RangeRequest) for each in operations([*request.success, *request.failure]))


def may_be_stale(request: Request) -> bool:
    if not isinstance(request, TxnRequest):
        return isinstance(request, RangeRequest) and request.serializable
    both = operations([*request.success, *request.failure])
    asks = [isinstance(each, RangeRequest) and each.serializable for each in both]
    return all(asks) and bool(asks or not request.compare)


def _validate(request: Request | None, operations_max: int) -> None:
    if request is None:
        raise errors.KEY_NOT_FOUND
    if isinstance(request, TxnRequest):
        count = max(len(request.compare), len(request.success), len(request.failure))
        if count > operations_max:
            raise errors.TOO_MANY_OPS
        if not all(compare.key for compare in request.compare):
            raise errors.EMPTY_KEY
        for each in operations([*request.success, *request.failure]):
            _validate(each, operations_max - count)
    elif not request.key:
        raise errors.EMPTY_KEY
    elif isinstance(request, PutRequest):
        if request.ignore_value and request.value:
            raise errors.VALUE_PROVIDED
        if request.ignore_lease and request.lease:
            raise errors.LEASE_PROVIDED
    elif isinstance(request, RangeRequest):
        is_known = request.sort_order in range(3) and request.sort_target in range(len(SORTED_BY))
        if not is_known:
            raise errors.INVALID_SORT_OPTION


def _overlaps(branch: Sequence[RequestOp]) -> tuple[set[bytes], list[DeleteRangeRequest]]:
    """Refuse a branch that puts a key twice, or puts and deletes it. Return what it may put and delete.

    As in etcd, a deletion without an end overlaps with nothing, and the puts of a nested transaction are not
    held against the deletions of a later one.
    """
    requests = list(operations(branch))
    deletions = [each for each in requests if isinstance(each, DeleteRangeRequest)]
    puts: set[bytes] = set()

    def add(keys: set[bytes]) -> None:
        bounded = [each for each in deletions if each.range_end != NO_END]
        if keys & puts or any(covers(each.key, each.range_end, key) for each in bounded for key in keys):
            raise errors.DUPLICATE_KEY
        puts.update(keys)

    for each in requests:
        if isinstance(each, TxnRequest):
            then, otherwise = _overlaps(each.success), _overlaps(each.failure)
            add(then[0] | otherwise[0])
            deletions += then[1] + otherwise[1]
    for each in requests:
        if isinstance(each, PutRequest):
            add({each.key})
    return puts, deletions


def _reuses(branch: Sequence[RequestOp], starts: list[bytes]) -> list[bytes]:
    """Refuse a put that keeps the value or lease of a key which a deletion without an end may have taken.

    `starts` are the keys of such deletions before the branch. Return those up to its end.
    """
    for each in operations(branch):
        if isinstance(each, DeleteRangeRequest) and each.range_end == NO_END:
            starts = [*starts, each.key]
        elif isinstance(each, TxnRequest):
            starts = _reuses(each.success, starts) + _reuses(each.failure, starts)
        elif isinstance(each, PutRequest):
            is_taken = any(start <= each.key for start in starts)
            if is_taken and (each.ignore_value or each.ignore_lease):
                raise errors.DUPLICATE_KEY
    return starts
