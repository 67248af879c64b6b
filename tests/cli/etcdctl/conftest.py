"""A real etcd and ways to call it, for the tests of etcdctl."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator

import pytest

import pyetcd
from tests.cli.etcdctl.both import Both
from tests.cli.etcdctl.ctl_runner import Etcdctl, RealEtcd, real_program
from tests.go_programs import go_program
from tests.support.ports import free_port
from tests.support.processes import Process

BUILD_SECONDS = 900


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Extend the timeout of tests that may have to build the Go etcdctl first."""
    for item in items:
        if "both" in getattr(item, "fixturenames", ()):
            item.add_marker(pytest.mark.timeout(BUILD_SECONDS))


@pytest.fixture(scope="session")
def both() -> Both:
    """Real etcdctl 3.7.5, built from its Go module, beside ours."""
    return Both(go_program("etcdctl"))


@pytest.fixture(scope="module")
def _etcd_process(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealEtcd]:
    """Each file has its own, because the order in which files run varies."""
    directory = tmp_path_factory.mktemp("etcd")
    client, peer = f"127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    command = [
        str(real_program("etcd")),
        "--name=m",
        f"--data-dir={directory / 'data'}",
        f"--listen-client-urls=http://{client},unix://etcd.sock:1",
        f"--advertise-client-urls=http://{client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=m={peer}",
        f"--quota-backend-bytes={16 << 20}",
    ]
    with Process(command, directory=directory) as process:
        process.wait_ready()
        yield RealEtcd(client, str(directory / "etcd.sock:1"))


@pytest.fixture
def real_etcd(_etcd_process: RealEtcd) -> Iterator[RealEtcd]:
    """A real etcd. All keys and leases are deleted after the test."""
    yield _etcd_process
    with pyetcd.connect(_etcd_process.endpoint) as client:
        client.delete("", prefix=True)
        for lease in client.leases.ids():
            client.leases.revoke(lease)


@pytest.fixture
def ctl(real_etcd: RealEtcd) -> Etcdctl:
    """Our etcdctl against a real etcd."""
    return Etcdctl(real_etcd.endpoint)


@pytest.fixture
def real_ctl(real_etcd: RealEtcd) -> Callable[..., bytes]:
    """The real etcdctl 3.5 against the same etcd; returns what it printed."""

    def run(*args: str) -> bytes:
        program = [str(real_program("etcdctl")), "--endpoints", real_etcd.endpoint, *args]
        environment = {**os.environ, "ETCDCTL_API": "3"}
        return subprocess.run(program, capture_output=True, env=environment, check=True, timeout=60).stdout

    return run
