"""Adds a replica to a cluster."""

from __future__ import annotations

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS


def add_replica(cluster: Cluster, **flags: object) -> Member:
    """Add a learner, and start it with `--replica` and `flags`, which have underscores for dashes."""
    replica = cluster.announce(OURS, learner=True)
    replica.flags |= {"replica": "true"} | {name.replace("_", "-"): str(flags[name]) for name in flags}
    for voter in cluster.voters:
        voter.client.members()  # a linearizable read, after which it lists the replica
    cluster.join(replica)
    return replica
