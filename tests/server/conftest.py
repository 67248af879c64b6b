"""Fixtures that run pyetcd and real etcd as processes, using the servers of tests/interop."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.go_programs import go_program
from tests.interop.servers import Etcd, GoEtcd
from tests.server.scrape import Pair

BUILD_SECONDS = 900


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Extend the timeout of tests that may have to build real etcd first."""
    for item in items:
        if "pair" in getattr(item, "fixturenames", ()):
            item.add_marker(pytest.mark.timeout(BUILD_SECONDS))


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Real etcd and pyetcd, shared by one file's tests that compare how their metrics change."""
    executable = go_program("goetcd")
    go = GoEtcd(executable, tmp_path_factory.mktemp("go"))
    ours = Etcd(tmp_path_factory.mktemp("ours"))
    yield Pair(go, ours)
    go.close()
    ours.close()


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    member = Etcd(tmp_path)
    yield member
    member.close()
