"""Measures clusters with much state: a follower that needs a snapshot, and a great many leases."""

from __future__ import annotations

import time
from collections.abc import Collection

from bench.cluster import Cluster, Member
from bench.load import run
from bench.results import Comparison
from bench.rounds import Settings, both_clusters, progress, settle, tell
from bench.servers import POLL_SECONDS, READY_TIMEOUT_SECONDS, SNAPSHOT_COUNT, ServerFailed
from bench.workloads import (
    CATCH_UP,
    CATCH_UP_TITLE,
    DURATION,
    LIST_LEASES,
    MANY_LEASES,
    MEMBERS,
    NEW_LEADER,
    SLOWEST,
)

MISSED_PUTS = SNAPSHOT_COUNT + 6000  # a leader keeps 5,000 entries before its last snapshot
BY_SNAPSHOT = "--snapshot-catchup-entries=5000"  # the default; unless it is given, pyetcd uses its disk
KEPT_SECONDS = 31  # etcd does not trim its log for 30 s after it has sent a snapshot
RECEIVED = "etcd_network_snapshot_receive_success"


def catch_up(settings: Settings) -> Comparison:
    """Measure the time from a follower's start until it has the leader's revision."""
    comparison = Comparison(CATCH_UP, CATCH_UP_TITLE.format(keys=f"{settings.keys:,}"))
    with both_clusters(settings, MEMBERS, BY_SNAPSHOT) as clusters:
        for cluster in clusters.values():
            run(settings.programs, cluster.leader(), "fill", clients=8, keys=settings.keys)
        trims_at = dict.fromkeys(clusters, 0.0)
        for number in range(1, settings.rounds + 1):
            for kind, cluster in clusters.items():
                time.sleep(max(0.0, trims_at[kind] - time.monotonic()))
                seconds = _catch_up(settings, cluster)
                trims_at[kind] = time.monotonic() + KEPT_SECONDS
                comparison.note(kind, DURATION, seconds)
                progress(f"{CATCH_UP} {number}/{settings.rounds} {kind:6}  {seconds:.2f} s")
    return comparison


def _catch_up(settings: Settings, cluster: Cluster) -> float:
    leader = cluster.leader()
    follower = next(member for member in cluster.members if member is not leader)
    follower.stop()
    run(settings.programs, leader, "put-each", clients=256, conns=16, keys=MISSED_PUTS)
    settle(leader)
    revision, began = _revision(leader), time.monotonic()
    follower.begin()
    follower.wait_healthy()
    while _revision(follower) < revision:
        if time.monotonic() - began > READY_TIMEOUT_SECONDS:
            raise ServerFailed(f"a follower of {cluster.kind} did not catch up")
        time.sleep(POLL_SECONDS)
    seconds = time.monotonic() - began
    if not follower.metric(RECEIVED):
        raise ServerFailed(f"a follower of {cluster.kind} caught up without a snapshot")
    return seconds


def _revision(member: Member) -> int:
    status = member.status()
    return 0 if status is None else status.header.revision


def many_leases(settings: Settings, wanted: Collection[str]) -> list[Comparison]:
    """Run the wanted workloads of `MANY_LEASES`, with one lease for each key of the large data set."""
    made = {
        name: Comparison(name, title.format(leases=f"{settings.keys:,}"))
        for name, title in MANY_LEASES.items()
        if name in wanted
    }
    if not made:
        return []
    programs = settings.programs
    with both_clusters(settings, MEMBERS) as clusters:
        for kind, cluster in clusters.items():
            sample = run(programs, cluster.leader(), "grant-each", clients=512, conns=16, keys=settings.keys)
            progress(f"grant {kind:6}  {settings.keys:,} leases in {sample.seconds:.1f} s")
        for number in range(1, settings.rounds + 1):
            for kind, cluster in clusters.items():
                if LIST_LEASES in made:
                    sample = run(programs, cluster.leader(), "list-leases", clients=1, keys=settings.keys)
                    made[LIST_LEASES].note_sample(kind, sample)
                    tell(settings, LIST_LEASES, number, kind, sample)
                if NEW_LEADER in made:
                    sample = run(
                        programs, cluster, "move-leader", clients=1, conns=MEMBERS, seconds=settings.seconds
                    )
                    slowest = sample.max_us / 1000
                    made[NEW_LEADER].note(kind, SLOWEST, slowest)
                    progress(f"{NEW_LEADER} {number}/{settings.rounds} {kind:6}  {slowest:.0f} ms")
                    settle(cluster)
    return list(made.values())
