"""A cluster as an operator's laptop sees it: through one tunnel, or through a balancer."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.client.client_harness import FaultyEndpoint
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.support.ports import free_port


def hidden_cluster(directory: Path, *, separate_http: bool = False, **flags: object) -> Cluster:
    """Return a cluster, not yet started, whose advertised client URLs are out of reach."""
    cluster = Cluster(directory, [OURS, GO, GO], unsafe_no_fsync=True, election_timeout=3000, **flags)
    for member in cluster.members:
        member.flags["advertise-client-urls"] = f"http://127.0.0.1:{free_port()}"
        if separate_http:
            member.flags["listen-client-http-urls"] = f"http://127.0.0.1:{free_port()}"
    return cluster


@contextmanager
def route_to(*members: Member) -> Iterator[str]:
    """Provide an endpoint that passes each new connection to the next of these members."""
    ports = (int(member.client_url.rpartition(":")[2]) for member in members)
    with closing(FaultyEndpoint(*ports)) as relay:
        yield relay.url
