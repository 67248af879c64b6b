"""Cases of leases, and of the locks and elections that rest on them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing

from bench.survey.cases import Cases, Measure, calls, fill, grant, until
from bench.survey.rpc import Rpc, in_parallel
from bench.survey.scenes import crowded, empty, large, small, three
from bench.survey.side import CaseFailed, Side
from pyetcd.proto.election_pb2 import (
    CampaignRequest,
    CampaignResponse,
    LeaderRequest,
    ProclaimRequest,
    ResignRequest,
)
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
)

REVOKED = "etcd_debugging_lease_revoked_total"
TIME_TO_LIVE = LeaseTimeToLiveRequest(ID=1)


def new_ids(side: Side, count: int) -> range:
    first = next(side.serials) << 32
    return range(first, first + side.scaled(count))


def grants(side: Side) -> float:
    ids = new_ids(side, 2000)
    return side.timed(lambda: grant(side, ids), len(ids))


def revocations(side: Side) -> float:
    ids = new_ids(side, 2000)
    grant(side, ids)
    side.settle()
    return side.timed(lambda: side.rpc.ask_all([LeaseRevokeRequest(ID=id) for id in ids], 32), len(ids))


def revocation_with_keys(side: Side) -> float:
    id = new_ids(side, 1)[0]
    grant(side, [id])
    fill(side, b"/leased/", 20_000, lease=id)
    return side.timed(lambda: side.rpc.ask(LeaseRevokeRequest(ID=id)))


def expiries(side: Side) -> float:
    """The grants count too, because the first leases may expire before the last is granted."""
    [member], ids = side.cluster.members, new_ids(side, 5000)
    revoked = member.metric(REVOKED) + len(ids)

    def work() -> None:
        grant(side, ids, ttl_seconds=2)
        until(lambda: member.metric(REVOKED) >= revoked)

    return side.timed(work, len(ids))


def renewals(count: int, clients: int = 1) -> Measure:
    def measure(side: Side) -> float:
        def renew(client: int, number: int) -> None:
            streams[client].send(requests[client])
            if LeaseKeepAliveResponse.FromString(next(streams[client])).TTL <= 0:
                raise CaseFailed("a lease has ended")

        with ExitStack() as stack:
            requests = [LeaseKeepAliveRequest(ID=client + 1) for client in range(clients)]
            streams = [stack.enter_context(closing(side.rpc.stream(request))) for request in requests]
            for stream in streams:
                next(stream)
            return side.timed(lambda: in_parallel(clients, side.scaled(count), renew), side.scaled(count))

    return measure


def lock(rpc: Rpc, lease: int) -> None:
    held = LockResponse.FromString(rpc.ask(LockRequest(name=b"lock", lease=lease)))
    rpc.ask(UnlockRequest(key=held.key))


def lead(rpc: Rpc, lease: int) -> None:
    leader = CampaignResponse.FromString(rpc.ask(CampaignRequest(name=b"election", lease=lease))).leader
    rpc.ask(ProclaimRequest(leader=leader, value=b"value"))
    rpc.ask(LeaderRequest(name=b"election"))
    rpc.ask(ResignRequest(leader=leader))


def turns(take: Callable[[Rpc, int], None], count: int, clients: int = 1) -> Measure:
    """Measure one turn at a lock or an election, for which the clients compete."""

    def work(side: Side) -> None:
        in_parallel(clients, side.scaled(count), lambda client, _: take(side.rpc, client + 1))

    return lambda side: side.timed(lambda: work(side), side.scaled(count))


def observed(side: Side) -> float:
    """Measure a proclamation that ten clients observe."""

    def work() -> None:
        for number in range(count):
            side.rpc.ask(ProclaimRequest(leader=leader, value=b"%d" % number))
            for stream in streams:
                next(stream)

    count = side.scaled(100)
    leader = CampaignResponse.FromString(side.rpc.ask(CampaignRequest(name=b"observed", lease=1))).leader
    with ExitStack() as stack:
        stack.callback(side.rpc.ask, ResignRequest(leader=leader))
        request = LeaderRequest(name=b"observed")
        streams = [stack.enter_context(closing(side.rpc.stream(request))) for _ in range(10)]
        for stream in streams:
            stream.end_requests()
            next(stream)
        return side.timed(work, count)


CASES: Cases = {
    small: {
        "lease-grant": grants,
        "lease-revoke": revocations,
        "lease-time-to-live": calls(TIME_TO_LIVE, 500),
        "lock-alone": turns(lock, 150),
        "lock-50-waiters": turns(lock, 200, 50),
        "election-alone": turns(lead, 100),
        "election-20-candidates": turns(lead, 100, 20),
        "election-10-observers": observed,
    },
    large: {"lease-revoke-20000-keys": revocation_with_keys},
    crowded: {
        "lease-list-20000": calls(LeaseLeasesRequest(), 5),
        "lease-keys-20000": calls(LeaseTimeToLiveRequest(ID=1, keys=True), 10),
    },
    empty: {"lease-grant-and-expiry": expiries},
    three: {
        "follower-renew-1-client": renewals(400),
        "follower-renew-64-clients": renewals(3000, 64),
        "follower-time-to-live": calls(TIME_TO_LIVE, 300),
        "follower-lock": turns(lock, 100),
    },
}
