"""jetcd and Node's etcd3 survive what a stranded member does to them. `scripts/ci clients` runs this."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.clusters.conditions import metrics_of
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.libraries.installing import install_etcd3, install_jetcd
from tests.clusters.libraries.scene import ERRORS_OF_ETCD, Command, Scene, check_survival

pytestmark = pytest.mark.timeout(BUILD_SECONDS)

INSTALLERS = {"jetcd": install_jetcd, "etcd3": install_etcd3}


@pytest.fixture(scope="module", params=INSTALLERS)
def command(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Command:
    return INSTALLERS[request.param](tmp_path_factory.mktemp(request.param))


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    with ExitStack() as stack:
        yield Scene(tmp_path, stack)


def test_a_client_reconnects_and_keeps_its_lease_and_its_watch(command: Command, scene: Scene) -> None:
    check_survival(scene, command)


def test_a_read_succeeds_elsewhere_after_one_failed_attempt(command: Command, scene: Scene) -> None:
    program = scene.connect(command)
    program.balancer.target_port = scene.leader.port
    scene.strand()
    assert program.read("watched") == ["got before"]
    failed = {"grpc_method": "Range", "grpc_code": "Unavailable"}
    assert metrics_of(scene.victim).whole("grpc_server_handled_total", **failed) == 1


def test_reads_with_no_other_member_to_go_to_end_with_an_error_of_etcd(
    command: Command, scene: Scene
) -> None:
    """They are several, because etcd3 repeats nothing after three failures in a row."""
    program = scene.connect(command)
    scene.strand()
    outcomes = program.read("a", "b", "c", "d", "e")
    assert [each for each in outcomes if not each.endswith(ERRORS_OF_ETCD)] == []
