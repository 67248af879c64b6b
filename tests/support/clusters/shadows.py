"""Announces a shadow to a cluster."""

from __future__ import annotations

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS

ROOT = "root:secret"


def announced(cluster: Cluster, *, learner: bool = True, **flags: str) -> Member:
    shadow = cluster.announce(OURS, learner=learner)
    shadow.flags |= {"shadow": "true", **flags}
    return shadow
