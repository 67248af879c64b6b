"""Builds transactions: `client.txn(when(version("a") == 0).then(put("a", "1")).otherwise(get("a")))`.

Conditions, operations and transactions are immutable and belong to no client, so they can be reused.
"""

from __future__ import annotations

import warnings
import weakref
from collections.abc import Callable
from typing import NoReturn, cast, get_args

from pyetcd.client import codec
from pyetcd.client.arguments import (
    Data,
    HasLeaseId,
    SortBy,
    to_bytes,
    to_choice,
    to_integer,
    to_key,
    to_lease_id,
    to_span,
)
from pyetcd.client.results import DeleteResult, PutResult, RangeResult
from pyetcd.proto.splice import field_bytes, fields, varint

_SORT_TARGETS = get_args(SortBy)
_UNSORTED, _ASCEND, _DESCEND = range(3)
_EQUAL, _GREATER, _LESS, _NOT_EQUAL = range(4)
_VERSION, _CREATE, _MOD, _VALUE, _LEASE = range(5)
_FIRST_OPERAND = 4  # Compare has one operand field for each target, in the same order
_RANGE, _PUT, _DELETE, _TXN = range(1, 5)  # the fields of RequestOp
_DISCARDED = (
    "this transaction has no operations, because then() and otherwise() return a copy, which was discarded: "
    "write `t = t.then(...)`, or `client.txn(when(...).then(...))`"
)


class Condition:
    """A comparison that the server evaluates."""

    def __init__(self, encoded: bytes) -> None:
        self.encoded = encoded

    def __bool__(self) -> NoReturn:
        # `a and b` or `1 < version(k) < 5` would silently drop a condition.
        raise TypeError("only the server can evaluate a condition: pass each one to when(a, b, ...)")


class Attribute[T]:
    """An attribute of a key, or of every key in a range. Compare it with `==`, `!=`, `<` or `>`."""

    def __init__(self, target: int, span: tuple[bytes, bytes], convert: Callable[[T], int | bytes]) -> None:
        self._target = target
        self._span = span
        self._convert = convert

    def __eq__(self, other: T) -> Condition:  # type: ignore[override]
        return self._compare(_EQUAL, other)

    def __ne__(self, other: T) -> Condition:  # type: ignore[override]
        return self._compare(_NOT_EQUAL, other)

    def __lt__(self, other: T) -> Condition:
        return self._compare(_LESS, other)

    def __gt__(self, other: T) -> Condition:
        return self._compare(_GREATER, other)

    def _compare(self, relation: int, other: T) -> Condition:
        key, end = self._span
        field, operand = _FIRST_OPERAND + self._target, self._convert(other)
        encoded = codec.numbered(1, relation, self._target) + field_bytes(3, key)
        if isinstance(operand, bytes):
            encoded += field_bytes(field, operand)
        else:
            encoded += varint(field << 3) + varint(operand)  # a oneof field is written even if it is 0
        return Condition(encoded + field_bytes(64, end) if end else encoded)


def version(key: Data, *, prefix: bool = False, end: Data | None = None) -> Attribute[int]:
    """The number of puts since the key was created, or 0 if it does not exist."""
    return Attribute(_VERSION, to_span(key, prefix, end), lambda n: to_integer(n, "a version"))


def create_revision(key: Data, *, prefix: bool = False, end: Data | None = None) -> Attribute[int]:
    """The revision that created the key, or 0 if it does not exist."""
    return Attribute(_CREATE, to_span(key, prefix, end), lambda n: to_integer(n, "a revision"))


def mod_revision(key: Data, *, prefix: bool = False, end: Data | None = None) -> Attribute[int]:
    """The revision of the key's latest put, or 0 if it does not exist."""
    return Attribute(_MOD, to_span(key, prefix, end), lambda n: to_integer(n, "a revision"))


def value(key: Data, *, prefix: bool = False, end: Data | None = None) -> Attribute[Data]:
    """The key's value. If the key does not exist, every comparison fails, even `!=`."""
    return Attribute(_VALUE, to_span(key, prefix, end), lambda data: to_bytes(data, "a value"))


def lease_id(key: Data, *, prefix: bool = False, end: Data | None = None) -> Attribute[HasLeaseId | int]:
    """The key's lease, or 0 if it has none."""
    return Attribute(_LEASE, to_span(key, prefix, end), to_lease_id)


def exists(key: Data, *, prefix: bool = False, end: Data | None = None) -> Condition:
    """Holds if the key, or any key of the range, exists."""
    return version(key, prefix=prefix, end=end) > 0


def missing(key: Data, *, prefix: bool = False, end: Data | None = None) -> Condition:
    """Holds if the key does not exist, or the range is empty."""
    return version(key, prefix=prefix, end=end) == 0


class Operation[Result]:
    """An encoded request, and the function that decodes its response."""

    __slots__ = ("_decode", "field", "request", "writes")

    def __init__(self, field: int, request: bytes, decode: Callable[[bytes], Result], writes: bool) -> None:
        self.field = field
        self.request = request
        self._decode = decode
        self.writes = writes

    @property
    def decode(self) -> Callable[[bytes], Result]:
        """Read-only, which makes the class covariant."""
        return self._decode


def get(
    key: Data,
    *,
    prefix: bool = False,
    end: Data | None = None,
    limit: int = 0,
    revision: int = 0,
    sort_by: SortBy = "key",
    descending: bool = False,
    serializable: bool = False,
    keys_only: bool = False,
    count_only: bool = False,
    min_mod_revision: int = 0,
    max_mod_revision: int = 0,
    min_create_revision: int = 0,
    max_create_revision: int = 0,
) -> Operation[RangeResult]:
    """Read a key or a range, like `Client.range`."""
    target = to_choice(sort_by, "sort_by", _SORT_TARGETS)
    bounds = (min_mod_revision, max_mod_revision, min_create_revision, max_create_revision)
    options = codec.numbered(
        3,
        to_integer(limit, "limit"),
        to_integer(revision, "revision"),
        # Keys ascend anyway. If asked to sort them, older servers load the whole range despite a limit.
        _DESCEND if descending else _ASCEND if target else _UNSORTED,
        target,
        serializable,
        keys_only,
        count_only,
        *[to_integer(bound, "a revision bound") for bound in bounds],
    )
    return Operation(_RANGE, codec.span(*to_span(key, prefix, end)) + options, codec.range_result, False)


def put(
    key: Data,
    value: Data,
    *,
    lease: HasLeaseId | int | None = None,
    keep_lease: bool = False,
    previous: bool = False,
) -> Operation[PutResult]:
    """Set a key, like `Client.put`."""
    request = field_bytes(1, to_key(key)) + field_bytes(2, to_bytes(value, "value"))
    options = codec.numbered(3, to_lease_id(lease), previous, False, keep_lease)
    return Operation(_PUT, request + options, codec.put_result, True)


def delete(
    key: Data, *, prefix: bool = False, end: Data | None = None, previous: bool = False
) -> Operation[DeleteResult]:
    """Delete a key or a range, like `Client.delete`."""
    request = codec.span(*to_span(key, prefix, end)) + codec.numbered(3, previous)
    return Operation(_DELETE, request, codec.delete_result, True)


class TxnResult:
    """The outcome of a transaction. It is true if all conditions held.

    `results` has one item for each operation of the branch that ran. `result[operation]` returns the same
    item with its exact type, also from a nested transaction.
    """

    def __init__(
        self, revision: int, succeeded: bool, operations: tuple[AnyOperation, ...], results: list[AnyResult]
    ) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.results = results
        self._by_operation: dict[Operation[object], AnyResult] = dict(zip(operations, results, strict=True))
        for result in results:
            if isinstance(result, TxnResult):
                self._by_operation |= result._by_operation

    def __bool__(self) -> bool:
        return self.succeeded

    def __contains__(self, operation: AnyOperation) -> bool:
        return operation in self._by_operation

    def __getitem__[T](self, operation: Operation[T]) -> T:
        if not isinstance(operation, Operation):
            raise TypeError("index a TxnResult by an operation, or use its `succeeded` and `results`")
        if operation not in self._by_operation:
            raise KeyError("the operation is not in the branch that ran")
        return cast(T, self._by_operation[operation])

    def __repr__(self) -> str:
        return f"TxnResult(revision={self.revision}, succeeded={self.succeeded}, results={self.results})"


AnyResult = RangeResult | PutResult | DeleteResult | TxnResult
AnyOperation = Operation[AnyResult]
# mypy types a list of mixed operations more widely than this, so `then` and `otherwise` accept any.
_Branch = tuple[AnyOperation, ...]


class Txn(Operation[TxnResult]):
    """A transaction, made by `when`. It is an operation itself, so transactions nest."""

    _origin: Txn | None = None  # the transaction without operations that this one extends
    _last_copy: weakref.ref[Txn] | None = None
    _has_used_copy = False

    def __init__(
        self, conditions: bytes, success: tuple[AnyOperation, ...], failure: tuple[AnyOperation, ...]
    ) -> None:
        self._conditions, self._success, self._failure = conditions, success, failure
        request = conditions + _encode_branch(2, success) + _encode_branch(3, failure)
        writes = any(operation.writes for operation in success + failure)
        super().__init__(_TXN, request, lambda data: _txn_result(data, success, failure), writes)

    def __reduce__(self) -> tuple[type[Txn], tuple[bytes, _Branch, _Branch]]:
        return type(self), (self._conditions, self._success, self._failure)

    def __deepcopy__(self, memo: object) -> Txn:
        """Keep the operations' identities, by which their results are looked up."""
        return self

    def then(self, *operations: Operation[object]) -> Txn:
        """Return a copy that also runs `operations` if all conditions hold."""
        return self._extended(cast(_Branch, operations), ())

    def otherwise(self, *operations: Operation[object]) -> Txn:
        """Return a copy that also runs `operations` if a condition fails."""
        return self._extended((), cast(_Branch, operations))

    def _extended(self, success: _Branch, failure: _Branch) -> Txn:
        copy = Txn(self._conditions, self._success + success, self._failure + failure)
        for operation in success + failure:
            if isinstance(operation, Txn):
                operation._note_use(stacklevel=4)
        if self._success or self._failure:
            copy._origin = self._origin
        elif success or failure:
            copy._origin = self
        if copy._origin is not None:
            copy._origin._last_copy = weakref.ref(copy)
        return copy

    def _note_use(self, stacklevel: int = 3) -> None:
        """Record that the transaction is run or nested. Warn if only a discarded copy got its operations."""
        if self._origin is not None:
            self._origin._has_used_copy = True
        elif self._last_copy is not None and self._last_copy() is None and not self._has_used_copy:
            warnings.warn(_DISCARDED, RuntimeWarning, stacklevel=stacklevel)


def when(*conditions: Condition) -> Txn:
    """Start a transaction. Without conditions, its `then` branch always runs."""
    for condition in conditions:
        if not isinstance(condition, Condition):
            raise TypeError(f"expected a condition such as version(key) == 0, not {type(condition).__name__}")
    return Txn(b"".join([field_bytes(1, condition.encoded) for condition in conditions]), (), ())


def _encode_branch(field: int, operations: tuple[AnyOperation, ...]) -> bytes:
    for operation in operations:
        if not isinstance(operation, Operation):
            raise TypeError(f"expected an operation from {__name__}, not {type(operation).__name__}")
    return b"".join([field_bytes(field, field_bytes(each.field, each.request)) for each in operations])


def _txn_result(
    data: bytes, success: tuple[AnyOperation, ...], failure: tuple[AnyOperation, ...]
) -> TxnResult:
    revision, succeeded = 0, False
    responses: list[bytes] = []
    for number, _, at, end in fields(data):
        if number == 1:
            revision = codec.header_revision(data, at, end)
        elif number == 2:
            succeeded = bool(at)
        elif number == 3:
            responses += [data[start:stop] for _, _, start, stop in fields(data, at, end)]
    operations = success if succeeded else failure
    results = [operation.decode(response) for operation, response in zip(operations, responses, strict=True)]
    return TxnResult(revision, succeeded, operations, results)
