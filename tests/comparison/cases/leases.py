"""Cases in which a lease must last as long as its client was told, and a confirmed renewal must count."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import grpc

from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
)
from tests.clusters.cluster import Cluster
from tests.clusters.cluster_leases import grant, keep_alive, leases, revoke
from tests.clusters.members import Member
from tests.clusters.proxies import State
from tests.comparison.cases.verdict import Outcome, right_if
from tests.comparison.syncs import Syncs
from tests.support.waiting import until

TTL_SECONDS = 15
LEASE_COUNT = 100
ONE_WAY_SECONDS = 0.1
STEADY = {"heartbeat_interval": 300, "election_timeout": 3000}  # a new leader would extend all leases


def distant_renewals(directory: Path, kind: str) -> Outcome:
    """A follower is 200 ms from the leader. One stream there renews each of many leases three times a TTL."""
    with Cluster(directory, [kind] * 3, proxied=True, **STEADY) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        rounds = [time.monotonic()]  # when the leases began, and when each round of renewals was sent
        with ThreadPoolExecutor(50) as threads:
            granted = list(threads.map(lambda _: grant(leader.client, TTL_SECONDS), range(LEASE_COUNT)))
        assert cluster.network is not None
        # Go etcd forwards a renewal without naming its sender.
        cluster.network.between([follower.name, ""], [leader.name], State.OPEN, ONE_WAY_SECONDS)
        end = time.monotonic() + 2 * TTL_SECONDS

        def renewals() -> Iterator[LeaseKeepAliveRequest]:
            while time.monotonic() < end:
                due = time.monotonic() + TTL_SECONDS / 3
                yield from (LeaseKeepAliveRequest(ID=lease) for lease in granted)
                rounds.append(time.monotonic())
                time.sleep(max(due - time.monotonic(), 0))

        confirmed = 0
        while (seconds := end - time.monotonic()) > 0:
            stream = follower.client.stream(
                "Lease/LeaseKeepAlive", renewals(), LeaseKeepAliveResponse, seconds
            )
            with suppress(grpc.RpcError):  # a client opens a failed stream again
                for answer in stream:
                    confirmed += answer.TTL > 0
        lost = LEASE_COUNT - len(leases(leader.client))
        pauses = [later - earlier for earlier, later in pairwise([*rounds, time.monotonic()])]
        assert not lost or max(pauses) < TTL_SECONDS * 2 / 3, f"too busy to renew in time: {pauses}"
        assert confirmed, "the follower renews nothing"
        return right_if(not lost, f"{lost} of {LEASE_COUNT} leases end; {confirmed} renewals are confirmed")


def late_renewal(directory: Path, kind: str) -> Outcome:
    """A follower acknowledges many puts and a revocation. The holder then renews at a leader that lags."""
    syncs = Syncs()
    with Cluster(directory, [kind] * 3, **STEADY) as cluster, ThreadPoolExecutor(50) as threads:
        leader, follower = cluster.leader(), cluster.follower()
        lease = grant(leader.client, 600)
        _stall(leader, follower, syncs)
        list(threads.map(lambda _: follower.client.put(b"key", b""), range(300)))
        revoke(follower.client, lease)
        renewal = threads.submit(keep_alive, leader.client, lease)
        wait([renewal], timeout=1)
        syncs.release()
        ttl = renewal.result()
        return right_if(ttl == 0, f"the renewal of the revoked lease is answered with a TTL of {ttl} s")


def reused_id(directory: Path, kind: str) -> Outcome:
    """While the leader lags, a client revokes its lease and grants the same ID anew. The old TTL passes."""
    syncs = Syncs()
    with Cluster(directory, [kind] * 3, **STEADY) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        lease = grant(leader.client, TTL_SECONDS)
        _stall(leader, follower, syncs)
        revoke(follower.client, lease)
        follower.client.ask("Lease/LeaseGrant", LeaseGrantRequest(ID=lease, TTL=600), LeaseGrantResponse)
        time.sleep(TTL_SECONDS + 3)
        lives = lease in leases(follower.client)
        return right_if(
            lives, f"the new lease of 600 s {'outlives' if lives else 'ends with'} the old one's TTL"
        )


def short_lease(directory: Path, kind: str) -> Outcome:
    """`--election-timeout` is being raised, one member at a time. The first of them grants a short lease."""
    with Cluster(directory, [kind] * 3, **STEADY) as cluster:
        follower = cluster.follower()
        follower.stop()
        follower.flags |= {"heartbeat-interval": "1000", "election-timeout": "10000"}
        cluster.restart(follower)
        began = time.monotonic()
        lease = follower.client.ask("Lease/LeaseGrant", LeaseGrantRequest(TTL=2), LeaseGrantResponse)
        until(lambda: lease.ID not in leases(follower.client), "the lease ends", pause_seconds=0.2)
        lasted = time.monotonic() - began
        return right_if(
            lasted >= lease.TTL, f"a lease that was granted for {lease.TTL} s lasts {lasted:.0f} s"
        )


def _stall(leader: Member, follower: Member, syncs: Syncs) -> None:
    """Return once a sync of the leader's database hangs."""
    syncs.hung_files.add(leader.data.resolve() / "member/snap/db")
    follower.client.put(b"key", b"to be synced")
    until(lambda: syncs.hanging, "the leader syncs its database")
