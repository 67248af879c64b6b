"""A pytest plugin that keeps the tests with real clusters under the mark `clusters`, so that they run apart.

Several member processes with real election timers need a core for themselves. All tests in `tests/clusters`
get the mark. Any other test that starts such members without it fails.
"""

import os
from collections.abc import Iterator
from functools import wraps
from pathlib import Path

import pytest

from tests.support.failures import keep_on_failure

FOLDER = Path(__file__).parents[1] / "clusters"
UNMARKED = "TEST_WITHOUT_CLUSTERS"  # in the environment, which also reaches a test's part in a namespace


def need_mark(member_count: int) -> None:
    """Fail the running test if it lacks the mark, and is about to start a cluster of several members."""
    if member_count > 1 and os.environ.get(UNMARKED):
        pytest.fail("a test that starts several members needs @pytest.mark.clusters")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "clusters: starts several member processes that form a cluster")


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.is_relative_to(FOLDER):
        item.add_marker("clusters")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    os.environ[UNMARKED] = "" if item.get_closest_marker("clusters") else "1"


@pytest.fixture(scope="session", autouse=True)
def _public_clusters_need_the_mark() -> Iterator[None]:
    """The tests' own harnesses call `need_mark` themselves, and keep their logs. `pyetcd.testing` cannot."""
    from pyetcd.testing import Cluster  # only after the session has checked the compiled modules

    start = Cluster.start

    @wraps(start)
    def checked(cluster: Cluster, *arguments: float, **named: float) -> None:
        need_mark(len(cluster))
        for member in cluster:
            keep_on_failure(f"{member.name}-{id(cluster):x}.log", member.log)
        start(cluster, *arguments, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Cluster, "start", checked)
        yield
