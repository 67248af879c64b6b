"""Draws requests that use every field of the KV and Watch services, and now and then an invalid one.

Our keys lie in areas: a few that all clients contend for, hundreds that come and go together, those of the
Kubernetes clients, and large ones. Revisions and compared values are drawn near the true ones, since that is
where a member can be one off.
"""

from __future__ import annotations

import random
from itertools import count

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    WatchCreateRequest,
)
from tests.simulator.loads.modelled.causes import PREFIX
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.store import COMPARED, NO_END, Request

LARGE, FEW, MANY, PODS = (PREFIX + name for name in (b"big/", b"few/", b"many/", b"pods/"))
FEW_KEYS = (*(FEW + b"%d" % number for number in range(7)), FEW + b"1\0", FEW + b"\xff" * 130)
SMALL_VALUE_BYTES = 2000
UNKNOWN_LEASE = 7
SLOW_CONDITIONS = 15  # within the lowest `--max-txn-ops` that a run draws
FIELDS = {
    RangeRequest: "request_range",
    PutRequest: "request_put",
    DeleteRangeRequest: "request_delete_range",
    TxnRequest: "request_txn",
}


def end_of(prefix: bytes) -> bytes:
    return prefix[:-1] + bytes([prefix[-1] + 1])


def branch(*requests: Request) -> list[RequestOp]:
    return [RequestOp(**{FIELDS[type(request)]: request}) for request in requests]


class Drawing:
    def __init__(self, judge: Judge, choice: random.Random, value_bytes_max: int) -> None:
        self.choice = choice
        self.many_keys = choice.choice((30, 100, 100, 450))
        self.leases: list[int] = []  # the latest, of which some have ended
        self.value_bytes_max = value_bytes_max
        self._judge = judge
        self._store = judge.store
        self._numbers = count()

    def chance(self, share: float) -> bool:
        return self.choice.random() < share

    # Fields

    def key(self) -> bytes:
        if self.chance(0.7):
            return self.choice.choice(FEW_KEYS)
        return self.one_of_many(self.choice.randrange(self.many_keys))

    def one_of_many(self, number: int) -> bytes:
        return MANY + b"%03d" % number

    def span(self) -> tuple[bytes, bytes]:
        """A key and a range end within our small keys. Some ranges end before they begin."""
        area = self.choice.choice((FEW, MANY, MANY, PODS))
        one, other = sorted((self.key(), self.key()))
        spans = ((self.key(), b""), (area, end_of(area)), (one, other), (one, NO_END), (other, one))
        return self.choice.choices(spans, (6, 6, 4, 2, 1))[0]

    def wide_span(self) -> tuple[bytes, bytes]:
        """Like `span`, but sometimes with the keys of all other loads, unless those may be large."""
        is_wide = self.value_bytes_max <= SMALL_VALUE_BYTES and self.chance(0.05)
        return (NO_END, NO_END) if is_wide else self.span()

    def value(self, size: int = 0) -> bytes:
        """A value that no other write has. Values do not sort in the order of their writes."""
        size = size or min(self.choice.choice((0, 0, 0, 0, 130, 300)), self.value_bytes_max)
        name = b"%d.%d.%d" % (self.choice.randrange(10), self._store.first, next(self._numbers))
        return name.ljust(size, b"=")

    def lease(self) -> int:
        if self.chance(0.01):
            return UNKNOWN_LEASE
        return self.choice.choice(self.leases) if self.leases and self.chance(0.4) else 0

    def revision(self) -> int:
        """A recent revision, an old one, one next to the compacted one, or a future one."""
        newest, member = self._judge.chronicle.newest, self._judge.any_machine().member
        compacted = member.store.compact_revision if member is not None else 0
        near = self.choice.choice(
            (newest, newest, compacted, self.choice.randint(min(compacted, newest), newest))
        )
        return max(near + self.choice.choice((-20, -3, -1, -1, 0, 0, 0, 1, 1, 4)), self._store.first + 1)

    def rewritten_revision(self) -> int:
        """The latest of the recent revisions that changed a key twice, or 0."""
        for revision in range(self._store.revision, max(self._store.revision - 50, self._store.first), -1):
            events = self._store.events[revision]
            if len({event.kv.key for event in events}) < len(events):
                return revision
        return 0

    # Requests

    def range(self) -> RangeRequest:
        key, end = self.wide_span()
        request = RangeRequest(key=key, range_end=end, serializable=self.chance(0.2))
        if self.chance(0.15):
            return request
        request.keys_only, request.count_only = self.chance(0.25), self.chance(0.1)
        request.limit = self.choice.choice((0, 0, 0, 1, 2, 5, 17, 70, 2000, -1))
        request.revision = self.choice.choices((0, self.revision(), -1), (12, 12, 1))[0]
        if self.chance(0.4):
            request.sort_order, request.sort_target = self.choice.randrange(3), self.choice.randrange(5)
        elif self.chance(0.15):
            request.sort_order = RangeRequest.DESCEND
        if self.chance(0.2):
            kv = self._some_version(self.key())
            for field in self.choice.sample(("min_mod", "max_mod", "min_create", "max_create"), 2):
                if self.chance(0.7):
                    near = kv.mod_revision if field.endswith("mod") else kv.create_revision
                    setattr(request, f"{field}_revision", max(near + self.choice.randint(-1, 1), 0))
        return request

    def put(self) -> PutRequest:
        request = PutRequest(key=self.key(), prev_kv=self.chance(0.3))
        request.ignore_value, request.ignore_lease = self.chance(0.1), self.chance(0.1)
        request.value = b"" if request.ignore_value or self.chance(0.03) else self.value()
        request.lease = 0 if request.ignore_lease else self.lease()
        return request

    def delete(self) -> DeleteRangeRequest:
        key, end = self.span() if self.chance(0.3) else (self.key(), b"")
        return DeleteRangeRequest(key=key, range_end=end, prev_kv=self.chance(0.5))

    def _some_version(self, key: bytes) -> KeyValue:
        return self._store.get(key, self._store.revision) or KeyValue()

    def compare(self) -> Compare:
        key, end = self.span() if self.chance(0.3) else (self.key(), b"")
        compare = Compare(
            key=key, range_end=end, target=self.choice.randrange(5), result=self.choice.randrange(4)
        )
        field = COMPARED[compare.target]
        value = getattr(self._some_version(key if self.chance(0.7) else self.key()), field)
        setattr(compare, field, value if field == "value" else value + self.choice.choice((-1, 0, 0, 0, 1)))
        if self.chance(0.04):  # etcd takes what it does not know
            setattr(compare, self.choice.choice(("target", "result")), 9)
        return compare

    def txn(self, is_read_only: bool = False, depth: int = 0) -> TxnRequest:
        def operations() -> list[RequestOp]:
            kinds = (self.range, self.put, self.delete, lambda: self.txn(depth=depth + 1))
            weights = (1, 0, 0, 0) if is_read_only else (3, 5, 2, depth < 2)
            return branch(
                *(draw() for draw in self.choice.choices(kinds, weights, k=self.choice.randrange(4)))
            )

        compares = [self.compare() for _ in range(self.choice.choice((0, 1, 1, 1, 2)))]
        return TxnRequest(compare=compares, success=operations(), failure=operations())

    def slow_read(self) -> TxnRequest:
        """Read the contended keys behind many conditions on their range. A member pauses after each."""
        holds = Compare(
            key=FEW, range_end=end_of(FEW), target=Compare.VERSION, result=Compare.GREATER, version=-1
        )
        read = RangeRequest(key=FEW, range_end=end_of(FEW), serializable=self.chance(0.5))
        return TxnRequest(compare=[holds] * SLOW_CONDITIONS, success=branch(read))

    def guarded(self, put: PutRequest) -> TxnRequest:
        revision = self._some_version(put.key).mod_revision
        guard = Compare(key=put.key, target=Compare.MOD, mod_revision=revision)
        return TxnRequest(compare=[guard], success=branch(put), failure=branch(RangeRequest(key=put.key)))

    def rewrite(self) -> TxnRequest:
        """Write a key before or after a deletion that takes it. etcd allows that if the range has no end."""
        deletion = DeleteRangeRequest(key=self.key(), range_end=NO_END, prev_kv=self.chance(0.5))
        steps: list[Request] = [deletion, self.put(), self.put(), self.range()]
        self.choice.shuffle(steps)
        return TxnRequest(success=branch(*steps))

    def invalid(self) -> Request:
        key, put = self.key(), self.put()
        member = self._judge.any_machine().member
        operations_max = min(member.config.max_txn_ops, 200) if member is not None else 1
        reads = branch(RangeRequest(key=key, count_only=True)) * (operations_max + self.choice.randint(-1, 1))
        requests: tuple[Request, ...] = (
            RangeRequest(range_end=key),
            RangeRequest(key=key, sort_order=3),
            RangeRequest(key=key, sort_target=5),
            PutRequest(value=self.value()),
            PutRequest(key=key, value=self.value(), ignore_value=True),
            PutRequest(key=key, lease=UNKNOWN_LEASE, ignore_lease=True),
            DeleteRangeRequest(range_end=key),
            TxnRequest(compare=[Compare()]),
            TxnRequest(failure=[RequestOp()]),
            TxnRequest(success=reads),
            TxnRequest(success=branch(put, put)),
            TxnRequest(success=branch(TxnRequest(failure=branch(put)), TxnRequest(success=branch(put)))),
            TxnRequest(
                failure=branch(*(DeleteRangeRequest(key=FEW, range_end=self.key()) for _ in range(3)), put)
            ),
        )
        request = self.choice.choice(requests)
        return TxnRequest(success=branch(request)) if self.chance(0.3) else request

    def watch(self, is_wide: bool = True) -> WatchCreateRequest:
        key, end = self.wide_span() if is_wide else self.span()
        create = WatchCreateRequest(
            key=b"" if key == NO_END else key, range_end=end, prev_kv=self.chance(0.5)
        )
        create.progress_notify, create.fragment = self.chance(0.3), self.chance(0.3)
        create.start_revision = self.choice.choices((0, self.revision(), -1), (20, 20, 1))[0]
        create.watch_id = self.choice.randrange(1, 8) if self.chance(0.3) else 0
        create.filters.extend(each for each in (create.NOPUT, create.NODELETE) if self.chance(0.15))
        return create
