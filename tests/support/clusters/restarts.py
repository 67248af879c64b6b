"""Leaves a member with a log that a careless start misreads: replaced entries behind a snapshot's marker."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.support import waiting

FORCE = "force-new-cluster"
# A leader takes writes only while it has missed few heartbeats.
PATIENT = {"snapshot_count": 1, "heartbeat_interval": 400, "election_timeout": 2000}


def leave_long_tail(cluster: Cluster, puts: int) -> Member:
    """Kill all members when the leader has logged a quarter of `puts` that cannot commit. Return it."""
    leader = cluster.leader()
    [segment] = leader.data.glob("member/wal/*.wal")

    def has_long_tail() -> bool:
        with segment.open("rb") as file:
            return file.read(1 << 16).count(b"discarded") >= puts // 4

    for other in cluster.others(leader):
        other.freeze()
    with ThreadPoolExecutor(puts) as pool:
        for _ in range(puts):
            pool.submit(leader.client.put, b"key", b"discarded")
        until(has_long_tail, "the long tail")
        for member in cluster.members:
            member.freeze()
        for member in cluster.members:
            member.kill()
    return leader


def put_until_marker(member: Member) -> None:
    """Put the acknowledged value until the member has a marker at its last entry."""

    def has_marker_at_its_end() -> bool:
        """It takes a snapshot at every second entry, unless it is still saving one."""
        if any(member.data.glob(f"member/snap/*-{member.client.status().raftIndex:016x}.snap")):
            return True
        member.client.put(b"key", b"acknowledged")
        return False

    member.client.put(b"key", b"acknowledged")
    waiting.until(has_marker_at_its_end, "a snapshot", 60, pause_seconds=1)


def discard_puts(cluster: Cluster) -> Member:
    """Force a leader whose last puts never committed. Stop it when it has a marker at its last entry."""
    survivor = leave_long_tail(cluster, puts=60)
    survivor.flags[FORCE] = "true"
    cluster.restart(survivor)
    del survivor.flags[FORCE]
    put_until_marker(survivor)
    del survivor.flags["snapshot-count"]
    survivor.stop()
    return survivor
