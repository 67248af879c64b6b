"""Cases in which an answer must be true, and one client must not stop the others."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import grpc

from pyetcd.proto.election_pb2 import CampaignRequest
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    Compare,
    SnapshotRequest,
    SnapshotResponse,
    TxnRequest,
    TxnResponse,
)
from tests.clusters.cluster import Cluster, until
from tests.clusters.cluster_leases import grant, revoke
from tests.clusters.proxies import State
from tests.clusters.rpc import OPTIONS, Client, open_channel
from tests.comparison.cases.verdict import Outcome, right_if
from tests.support.waiting import HANG_SECONDS

NO_SPACE = "etcdserver: mvcc: database space exceeded"
WRITER_COUNT = 20


def two_leaders(directory: Path, kind: str) -> Outcome:
    """Three candidates campaign. The lease of the second ends while it waits, and then that of the first."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        with open_channel(f"127.0.0.1:{member.port}", OPTIONS, None) as channel:
            campaign = channel.unary_unary(
                "/v3electionpb.Election/Campaign", CampaignRequest.SerializeToString
            )

            def enter(lease: int) -> grpc.Future:
                call = campaign.future(CampaignRequest(name=b"job", lease=lease, value=b"v"), HANG_SECONDS)
                until(lambda: member.client.get(b"job/%x" % lease), "a place in the queue")
                return call

            held = [grant(member.client, 600) for _ in range(3)]
            first, second, third = map(enter, held)
            first.result()
            revoke(member.client, held[1])
            revoke(member.client, held[0])
            third.result()
            has_won = second.exception() is None
        told = "that it leads, as is the next" if has_won else repr(second.details())
        return right_if(not has_won, f"the candidate without a lease is told {told}")


def stale_comparison(directory: Path, kind: str) -> Outcome:
    """A lock ends while a member is cut off. A transaction that only compares asks that member about it."""
    with Cluster(directory, [kind] * 3, proxied=True, election_timeout=3000) as cluster:
        leader, away = cluster.leader(), cluster.follower()
        lease = grant(leader.client, 600)
        revision = away.client.put(b"lock", b"", lease)
        cluster.isolate(away, State.CUT)
        revoke(leader.client, lease)
        is_owner = Compare(key=b"lock", target=Compare.CREATE, result=Compare.EQUAL, create_revision=revision)
        try:
            holds = away.client.ask(
                "KV/Txn", TxnRequest(compare=[is_owner]), TxnResponse, HANG_SECONDS
            ).succeeded
        except grpc.RpcError as error:
            if not error.details().startswith("etcdserver:"):
                raise
            return right_if(True, f"the comparison fails with {error.details()!r}")
        return right_if(
            not holds, f"the comparison says that the revoked lock is {'held' if holds else 'gone'}"
        )


def refused_write(directory: Path, kind: str) -> Outcome:
    """Several clients put new keys until each is refused for lack of space."""
    with Cluster(directory, [kind], quota_backend_bytes=8_000_000) as cluster:
        client = cluster.leader().client

        def first_refused(writer: int) -> bytes:
            keys = (b"%d/%d" % (writer, number) for number in count())
            return next(key for key in keys if not _put(client, key, 20_000))

        with ThreadPoolExecutor(WRITER_COUNT) as threads:
            refused = list(threads.map(first_refused, range(WRITER_COUNT)))
        applied = sum(client.get(key) is not None for key in refused)
        return right_if(not applied, f"{applied} of {len(refused)} refused puts were applied")


def unread_snapshot(directory: Path, kind: str) -> Outcome:
    """A client rewrites 60 % of the quota and compacts: first alone, then beside an unread snapshot."""
    with Cluster(directory, [kind], quota_backend_bytes=40_000_000) as cluster:
        [member] = cluster.members

        def rewrite_twice() -> int:
            """Return how many puts were refused."""
            refused = 0
            for number in range(96):
                if not (revision := _put(member.client, b"%d" % (number % 48), 500_000)):
                    refused += 1
                elif number % 4 == 3:
                    compaction = CompactionRequest(revision=revision, physical=True)
                    member.client.ask("KV/Compact", compaction, CompactionResponse, HANG_SECONDS)
            return refused

        assert not rewrite_twice(), "the quota is too small even without a snapshot"
        # gRPC would otherwise widen its window, and read much of the snapshot ahead.
        reader = Client(f"127.0.0.1:{member.port}", (*OPTIONS, ("grpc.http2.bdp_probe", 0)))
        snapshot = reader.stream("Maintenance/Snapshot", iter([SnapshotRequest()]), SnapshotResponse)
        next(snapshot)
        refused = rewrite_twice()
        reader.close()
        return right_if(not refused, f"{refused} of 96 puts are refused for lack of space")


def _put(client: Client, key: bytes, value_bytes: int) -> int | None:
    """Return the put's revision, or None if it was refused for lack of space."""
    try:
        return client.put(key, bytes(value_bytes), seconds=HANG_SECONDS)
    except grpc.RpcError as error:
        if error.details() != NO_SPACE:
            raise
        return None
