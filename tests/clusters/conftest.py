"""Fixtures that give a test a cluster of pyetcd members, real etcd members, or both.

`CLUSTERS` selects the mixtures: ours, go, mixed. The default is ours, plus mixed for quick tests. Clusters of
only real etcd validate the tests themselves. `CLUSTERS_ROUNDS` repeats the faults, and `CLUSTERS_SEED` seeds
the random ones. `CLUSTERS_ETCD` names an executable to test in place of ours.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import cycle, islice
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.cluster_leases import leases, revoke
from tests.clusters.programs import GO, OURS

ROUNDS = int(os.environ.get("CLUSTERS_ROUNDS", "1"))
SEED = int(os.environ.get("CLUSTERS_SEED", "7"))
TEST_SECONDS = 120 * ROUNDS
BUILD_SECONDS = 900  # for building real etcd, including the download of its modules

# Mixture, and the place of the member that leads
LED = {
    "ours": [("ours", "ours", 0)],
    "go": [("go", "go", 0)],
    "mixed": [("mixed, ours leads", "mixed", 0), ("mixed, go leads", "mixed", 1)],
}

MIXTURES = {"ours": [OURS], "go": [GO], "mixed": [OURS, GO]}

WANTED = [name for name in os.environ.get("CLUSTERS", "").split(",") if name]

Start = Callable[..., Cluster]


def kinds_of(mixture: str | Sequence[str], size: int) -> list[str]:
    """Return `size` kinds by cycling through `mixture`, a name in MIXTURES or a list of kinds."""
    return list(islice(cycle(MIXTURES[mixture] if isinstance(mixture, str) else mixture), size))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "mixture" in metafunc.fixturenames:
        metafunc.parametrize("mixture", WANTED or ["ours"])
    if "led" in metafunc.fixturenames:
        cases = [case for mixture in WANTED or ["ours", "mixed"] for case in LED[mixture]]
        metafunc.parametrize(
            "shared", cases, ids=[name for name, _, _ in cases], indirect=True, scope="module"
        )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if {"start", "mixture", "led"}.intersection(getattr(item, "fixturenames", ())):
            item.add_marker(pytest.mark.timeout(TEST_SECONDS + BUILD_SECONDS))


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Start a cluster: `start(mixture, 3, proxied=True, snapshot_count=100)`. Gone when the test ends."""
    with ExitStack() as stack:

        def started(mixture: str | Sequence[str], size: int, **options: object) -> Cluster:
            kinds = kinds_of(mixture, size)
            return stack.enter_context(Cluster(tmp_path, kinds, **options))

        yield started


@pytest.fixture(scope="module")
def shared(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Cluster, int]]:
    """Three members for all tests of a file, and the place of the one that is to lead."""
    _, mixture, place = request.param
    with Cluster(tmp_path_factory.mktemp("shared"), kinds_of(mixture, 3)) as cluster:
        yield cluster, place


@pytest.fixture
def led(shared: tuple[Cluster, int]) -> Cluster:
    """The shared cluster without leases. A mixed one is led by either kind in turn."""
    cluster, place = shared
    client = cluster.leader().client
    for lease in leases(client):
        revoke(client, lease)
    cluster.move_leader(cluster.members[place])
    return cluster
