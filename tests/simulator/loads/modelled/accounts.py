"""The model of one user with one role: which rights it had when, and which a request needs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from tests.clusters.history import NEVER
from tests.simulator.loads.modelled.causes import Causes
from tests.simulator.loads.modelled.store import NO_END, Request
from tests.simulator.loads.modelled.validity import operations
from tests.simulator.world.wire import Headers

Span = tuple[bytes, bytes]
"""A key and a range end, as in a request."""
Permissions = Mapping[Span, int]

BEYOND = b"\xff"  # follows all keys


@dataclass(slots=True)
class Change:
    """The rights from one request of the administrator on. Without a response it may never take effect."""

    permissions: Permissions
    sent_at: float
    told_at: float = NEVER
    revision: float = NEVER  # of the store, when it took effect


class Account:
    """A `judge.User`. Its changes are sent one after the other, and none follows one without a response."""

    def __init__(self, causes: Causes, metadata: Headers) -> None:
        self.metadata = metadata
        self.changes = [Change({}, 0.0, 0.0, 0)]
        self._causes = causes

    def verdicts(
        self, request: Request, times: tuple[float, float], revision: int, writes: bool
    ) -> set[bool]:
        """A write has a revision of its own, so it is known which changes it follows."""
        begun, ended = times
        verdicts = set()
        for change, following in zip(self.changes, [*self.changes[1:], Change({}, NEVER)], strict=True):
            has_begun = change.sent_at <= ended and (change.revision <= revision or change.revision == NEVER)
            is_over = following.told_at < begun or following.revision < revision + writes
            if has_begun and not is_over:
                needs = self._needs(request, revision)
                verdicts.add(all(_permits(change.permissions, kind, span) for kind, span in needs))
        return verdicts

    def _needs(self, request: Request | None, revision: int) -> Iterator[tuple[int, Span]]:
        """A transaction needs the rights for both its branches."""
        if isinstance(request, TxnRequest):
            yield from ((Permission.READ, (each.key, each.range_end)) for each in request.compare)
            for operation in operations([*request.success, *request.failure]):
                yield from self._needs(operation, revision)
        elif isinstance(request, RangeRequest):
            yield Permission.READ, (request.key, request.range_end)
        elif request is not None:
            span = request.key, request.range_end if isinstance(request, DeleteRangeRequest) else b""
            yield Permission.WRITE, span
            if request.prev_kv:
                yield Permission.READ, span
            if isinstance(request, PutRequest) and request.lease:
                yield from (
                    (Permission.WRITE, (key, b"")) for key in self._causes.keys_of(request.lease, revision)
                )


def _bounds(span: Span) -> Span:
    """A range that ends before it begins counts as its key."""
    key, end = span
    return key, BEYOND if end == NO_END else max(end, key + b"\0")


def _permits(permissions: Permissions, kind: int, span: Span) -> bool:
    at, end = _bounds(span)
    given = (_bounds(each) for each, its in permissions.items() if its in (kind, Permission.READWRITE))
    for low, high in sorted(given):
        if low <= at < high:
            at = high
    return at >= end
