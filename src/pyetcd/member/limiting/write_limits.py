"""Judges a write by the limits of its prefixes.

* Only puts cost anything. A transaction costs each limit what its dearer branch would, because nobody knows
  yet which one will run.
* A put that its user may not make costs nothing, and is refused when it is applied. So nobody uses up the
  allowance of others, or learns of their limits.
* A put with `ignore_value` costs the size that its key has now, though a write under way may enlarge that.
  So a second one for the same key, while the first is under way, needs a whole second's allowance.
* `check` takes nothing. `charge` follows once nothing else can refuse the write.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from pyetcd._native import Meta
from pyetcd.member.limiting.meters import Meter, PrefixQuota, Rate
from pyetcd.member.limiting.prefixes import Prefixes
from pyetcd.member.limiting.reserved import RESERVED, ReservedKeys
from pyetcd.member.requests import Done
from pyetcd.member.telemetry.flow_reasons import Reasons
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import PutRequest, RequestOp, TxnRequest
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.store import Store

type Costs = dict[Meter, int]


class WriteLimits:
    """The limits of prefixes. `on_full` hears of each growth that a `--prefix-quota` refuses."""

    def __init__(self, store: Store, auth: AuthStore, refusals: Reasons) -> None:
        self.on_full: Callable[[PrefixQuota, int], None] | None = None
        self.measuring: set[Meter] = set()  # the quotas that do not know all their keys yet
        self._store = store
        self._auth = auth
        self._refusals = refusals
        self._reserved = ReservedKeys(store, auth)
        self._prefixes = Prefixes([])
        self.has_limits = False

    def enforce(self, meters: list[Meter]) -> None:
        """Replace the limits."""
        self._prefixes = Prefixes(meters)
        self.has_limits = bool(meters)
        has_quota = any(isinstance(meter, PrefixQuota) for meter in meters)
        self._store.watch_sizes(self._note_size if has_quota else None)

    def _note_size(self, key: bytes, size: int) -> None:
        for meter in self._prefixes.covering(key):
            if isinstance(meter, PrefixQuota):
                meter.note_size(key, size)

    def costs(self, request: Request, payload: bytes, caller: Caller | None) -> Costs | None:
        """Return what the write costs, or None. Raise EtcdError if it may not touch a key of a limit."""
        self._reserved.check(request, payload, caller)
        if not self.has_limits:
            return None
        costs: Costs = {}
        self._add(costs, request, caller)
        return costs if costs else None

    def must_wait(self, costs: Costs) -> bool:
        """Return whether the write may grow a prefix whose quota cannot judge it yet."""
        return bool(self.measuring) and any(
            meter in self.measuring and not meter.limit.count_only for meter in costs
        )

    def check(self, costs: Costs, meta: Meta | None, now: float) -> None:
        """Raise EtcdError if a limit refuses these costs."""
        for meter, cost in costs.items():
            if meter.refuses(cost, now):
                self._note_refusal(meter, cost, meta)
                raise meter.error()

    def _note_refusal(self, meter: Meter, cost: int, meta: Meta | None) -> None:
        if meter.is_stored:
            self._refusals.note("a stored limit of a prefix", meta)
            return
        self._refusals.note("the autopilot or a prefix quota bounds the growth", meta)
        if self.on_full is not None and isinstance(meter, PrefixQuota):
            self.on_full(meter, cost)

    def _add(self, costs: Costs, request: Request, caller: Caller | None) -> None:
        if isinstance(request, PlainPut):
            self._add_put(costs, request.key, request.value, caller)
        elif isinstance(request, PlainUpdate):
            self._add(costs, request.put, caller)
        elif isinstance(request, PlainPuts):
            for put in request.puts:
                self._add(costs, put, caller)
        elif isinstance(request, PutRequest):
            self._add_put(costs, request.key, None if request.ignore_value else request.value, caller)
        elif isinstance(request, TxnRequest):
            dearer = self._branch_costs(request.success, caller)
            for meter, cost in self._branch_costs(request.failure, caller).items():
                dearer[meter] = max(cost, dearer.get(meter, 0))
            for meter, cost in dearer.items():
                costs[meter] = costs.get(meter, 0) + cost

    def _branch_costs(self, operations: Sequence[RequestOp], caller: Caller | None) -> Costs:
        costs: Costs = {}
        for operation in operations:
            kind = operation.WhichOneof("request")
            if kind is not None:
                self._add(costs, getattr(operation, kind), caller)
        return costs

    def _add_put(self, costs: Costs, key: bytes, value: bytes | None, caller: Caller | None) -> None:
        """A `value` of None stands for `ignore_value`."""
        meters = self._prefixes.covering(key)
        if not meters or key.startswith(RESERVED):  # no limit may stand in the way of its own change
            return
        is_root = False
        if self._auth.enabled:
            access = None if caller is None else self._auth.access_of(caller.name)
            if access is None or not (access.is_root or access.writes.has_key(key)):
                return
            is_root = access.is_root
        for meter in meters:
            if not (is_root and meter.is_stored):
                cost = (
                    self._copy_cost(meter, key) if value is None else meter.cost(key, len(key) + len(value))
                )
                if cost:
                    costs[meter] = costs.get(meter, 0) + cost

    def _copy_cost(self, meter: Meter, key: bytes) -> int:
        """Return what it costs to write a key's value again. That makes history, but no growth."""
        if not isinstance(meter, Rate):
            return 0
        cost = meter.cost(key, self._store.record_bytes(key))
        return max(cost, meter.limit.maximum) if key in meter.copying else cost

    def charge(self, costs: Costs, request: Request, payload: bytes, done: Done[Any]) -> Done[Any]:
        """Take a write's costs. Return `done`, or a callback in its place that also releases the claims."""
        copied = _copied_keys(request)
        for meter, cost in costs.items():
            if isinstance(meter, Rate):
                meter.take(cost)
                if copied:
                    meter.copying.update(copied)
                    done = partial(_end_copies, meter, copied, done)
            elif isinstance(meter, PrefixQuota):
                name = _claim_name(request, payload)
                meter.claim(name, cost)
                done = partial(_release, meter, name, cost, done)
        return done


def costs_of(kind: type[Meter], costs: Costs) -> Costs:
    """Return the costs for one kind of limit."""
    return {meter: cost for meter, cost in costs.items() if isinstance(meter, kind)}


def puts_of(request: Request) -> list[PutRequest | PlainPut]:
    """Return the puts in a request, from both branches of transactions."""
    puts: list[PutRequest | PlainPut] = []
    if isinstance(request, (PlainPut, PutRequest)):
        puts.append(request)
    elif isinstance(request, PlainUpdate):
        puts.append(request.put)
    elif isinstance(request, PlainPuts):
        puts.extend(request.puts)
    elif isinstance(request, TxnRequest):
        for operation in [*request.success, *request.failure]:
            kind = operation.WhichOneof("request")
            if kind is not None:
                puts.extend(puts_of(getattr(operation, kind)))
    return puts


def _copied_keys(request: Request) -> list[bytes] | None:
    if isinstance(request, (PlainPut, PlainUpdate, PlainPuts)):
        return None
    return [put.key for put in puts_of(request) if isinstance(put, PutRequest) and put.ignore_value]


def _claim_name(request: Request, payload: bytes) -> bytes:
    """Return what writes have in common if they overwrite each other: their one key, or else all of them."""
    if isinstance(request, PlainUpdate):
        return request.put.key
    if isinstance(request, PlainPut):
        return request.key
    return request.key if isinstance(request, PutRequest) else payload


def _release(
    quota: PrefixQuota,
    name: bytes,
    growth: int,
    done: Done[Any],
    token: object,
    answer: Answer | None,
    error: Exception | None,
) -> None:
    quota.release(name, growth)
    done(token, answer, error)


def _end_copies(
    rate: Rate,
    keys: list[bytes],
    done: Done[Any],
    token: object,
    answer: Answer | None,
    error: Exception | None,
) -> None:
    rate.copying.difference_update(keys)
    done(token, answer, error)
