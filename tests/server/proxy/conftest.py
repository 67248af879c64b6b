"""Fixtures for the proxy tests: pyetcd and etcd members to put behind a proxy."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.clusters.programs import GO, executable
from tests.interop.servers import Etcd, Server


class MainEtcd(Etcd):
    """Real etcd with all its flags."""

    def command(self) -> list[str]:
        return [str(executable(GO)), *super().command()[1:]]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "proxy" in item.path.parts and "either" in getattr(item, "fixturenames", ()):
            item.add_marker(pytest.mark.timeout(900))


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pyetcd member."""
    server = Etcd(tmp_path_factory.mktemp("member"))
    yield server
    server.close()


@pytest.fixture(scope="module", params=["ours", "go"])
def either(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pyetcd member or a real etcd member. The test runs once with each."""
    kind = Etcd if request.param == "ours" else MainEtcd
    server = kind(tmp_path_factory.mktemp("member"))
    yield server
    server.close()
