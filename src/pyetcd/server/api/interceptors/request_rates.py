"""Counts requests against the rates of their users and connections, and refuses them before any work is done.

`--max-requests-per-user` and `--max-requests-per-connection` bind everybody. A stored limit binds one user,
unless it has the role root, and spares more: a team must always be able to free space, and to release a lock.

No rate counts gRPC's health checks or the renewals of leases, because their refusal would restart a member or
take a lock from its holder. Nor does any count logins, because Go's client needs one for each keep-alive
stream. A valid token or certificate identifies the user, so its rate applies only while authentication is on.
Unix socket connections have no address and share one bucket.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.limiting.meters import OF_CONNECTION, OF_USER, Bucket, Rate, rate_error
from pyetcd.member.telemetry.flow_reasons import Reasons
from pyetcd.proto import deep
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest, TxnRequest
from pyetcd.store.auth.caller import Caller

HEALTH: Final = "/grpc.health.v1.Health/"
AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
RANGE: Final = "/etcdserverpb.KV/Range"
TXN: Final = "/etcdserverpb.KV/Txn"
SPARED: Final = frozenset(
    {
        "/etcdserverpb.Cluster/MemberList",  # `etcdctl endpoint health --cluster` begins with it
        "/etcdserverpb.KV/DeleteRange",
        "/etcdserverpb.Lease/LeaseRevoke",
        "/etcdserverpb.Maintenance/Alarm",
        "/etcdserverpb.Maintenance/Status",
        "/v3electionpb.Election/Resign",
        "/v3lockpb.Lock/Unlock",
    }
)
HEALTH_KEY: Final = b"health"  # `etcdctl endpoint health` reads it, and then lists the alarms
SWEEP_SECONDS: Final = 1.0


class Buckets:
    """The rate of a flag: a bucket for each user or connection, by name."""

    def __init__(self, per_second: int, text: str) -> None:
        self._per_second = per_second
        self._text = text
        self._buckets: dict[str, Bucket] = {}
        self._swept_at = 0.0

    def take(self, name: str, now: float) -> None:
        """Count one request. Raise EtcdError if the bucket is empty."""
        if now - self._swept_at > SWEEP_SECONDS:  # drop the full ones, so that only recent callers use memory
            self._swept_at = now
            self._buckets = {n: one for n, one in self._buckets.items() if not one.has(self._per_second, now)}
        bucket = self._buckets.get(name)
        if bucket is None:
            bucket = self._buckets[name] = Bucket(self._per_second)
        if not bucket.has(1, now):
            raise rate_error(self._text, self._per_second)
        bucket.take(1)


class RequestRates:
    """Enforces all rates of requests. A flag's rate of 0 is off. `stored` may change at any time."""

    def __init__(
        self,
        per_user: int,
        per_connection: int,
        stored: dict[str, Rate],
        identity: Callers,
        clock: Callable[[], float],
        refusals: Reasons,
    ) -> None:
        self._users = Buckets(per_user, OF_USER) if per_user else None
        self._connections = Buckets(per_connection, OF_CONNECTION) if per_connection else None
        self._stored = stored
        self._identity = identity
        self._clock = clock
        self._refusals = refusals

    def are_set(self) -> bool:
        return self._users is not None or self._connections is not None or bool(self._stored)

    def admit(self, method: str, payload: bytes, meta: Meta) -> None:
        """Count a unary call, or a stream's message with an empty `method`. Raise EtcdError to refuse it."""
        if method == AUTHENTICATE or method.startswith(HEALTH):
            return
        try:
            self._take(method, payload, meta)
        except EtcdError:
            self._refusals.note("a limit on the request rate", meta)
            raise

    def _take(self, method: str, payload: bytes, meta: Meta) -> None:
        now = self._clock()
        caller = self._caller(meta) if self._users is not None or self._stored else None
        rate = None if caller is None else self._stored.get(caller.name)
        if caller is not None and rate is not None:
            if self._identity.auth.is_admin(caller):
                rate = None
            elif not rate.allows(1, now) and not _is_spared(method, payload) and rate.refuses(1, now):
                raise rate.error()
        if self._connections is not None:
            self._connections.take(meta.peer, now)
        if self._users is not None and caller is not None and caller.name:
            self._users.take(caller.name, now)
        if rate is not None:
            rate.take(1)

    def _caller(self, meta: Meta) -> Caller | None:
        """Return the caller, or None without valid credentials, which the handler will report."""
        try:
            return self._identity.caller(meta)
        except EtcdError:
            return None


def _is_spared(method: str, payload: bytes) -> bool:
    """Return whether a call is a deletion or a part of a health check."""
    try:
        if method == RANGE:
            request = RangeRequest.FromString(payload)
            return request.key == HEALTH_KEY and not request.range_end
        if method == TXN:
            return _operations(deep.txn_request(payload)) - {"get"} == {"request_delete_range"}
    except DecodeError, EtcdError:
        return False
    return method in SPARED


def _operations(request: TxnRequest) -> set[str]:
    """Return the kinds of all operations. The read of one key, as beside a guarded deletion, is a `get`."""
    kinds: set[str] = set()
    for operation in [*request.success, *request.failure]:
        kind = operation.WhichOneof("request")
        if kind == "request_txn":
            kinds |= _operations(operation.request_txn)
        elif kind == "request_range" and not operation.request_range.range_end:
            kinds.add("get")
        elif kind is not None:
            kinds.add(kind)
    return kinds
