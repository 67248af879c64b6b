"""The faults. The bystanders gather around one member: the victim, or the survivor if the quorum is lost."""

from __future__ import annotations

from pathlib import Path

from bench.faults import drop_packets, links_between
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.proxies import State
from tests.comparison.syncs import Syncs

# That member's role before the fault, and the kind of fault.
FAULTS = [
    "leader-killed",
    "leader-frozen",
    "follower-cut",
    "leader-cut",
    "follower-mute",
    "leader-mute",
    "follower-host-cut",
    "follower-peers-dead",
    "leader-peers-silent",
    "follower-log",
    "leader-log",
    "leader-peers-logs",
    "follower-database",
    "leader-database",
]


def cause(kind: str, cluster: Cluster, member: Member, syncs: Syncs) -> None:
    """Cause a kind of fault. For "mute", the cluster must be proxied."""
    peers = cluster.others(member)
    links = links_between(member.peer_port, [peer.peer_port for peer in peers])
    match kind:
        case "killed":
            member.kill()
        case "frozen":
            member.freeze()
        case "cut":
            drop_packets(links)
        case "mute":
            cluster.hush(member, State.LOSSY)
        case "host-cut":
            drop_packets(links + [(member.peer_port, peer.port) for peer in peers])
        case "peers-dead":
            for peer in peers:
                peer.kill()
        case "peers-silent":
            for peer in peers:
                peer.freeze()
        case "log":
            syncs.hung_files.add(_log_of(member))
        case "peers-logs":
            syncs.hung_files.update(map(_log_of, peers))
        case "database":
            syncs.hung_files.add(member.data / "member/snap/db")
        case _:
            raise ValueError(f"unknown kind of fault: {kind}")


def _log_of(member: Member) -> Path:
    (segment,) = member.data.glob("member/wal/*.wal")
    return segment
