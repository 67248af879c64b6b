"""Which answers of Kubernetes' API and of DNS let the member of a deleted pod stop."""

from __future__ import annotations

import importlib
import io
import socket
import sys
from collections.abc import Callable, Iterator
from itertools import count
from unittest.mock import MagicMock, Mock

import pytest

from tests.chart.helm import CHART

STEWARD = CHART / "files/steward"
OWN_ADDRESS = "192.0.2.1"
VARIABLES = {
    "ETCD_NAME": "store-0",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://store-0.invalid:2380",
    "STEWARD_ENDPOINT": "http://store-0.invalid:2379",
    "STEWARD_NAMESPACE": "apps",
    "KUBERNETES_SERVICE_HOST": "api.invalid",
    "KUBERNETES_SERVICE_PORT": "443",
}
ABOUT_THE_SET = b'{"details": {"name": "store"}}'

Stops = Callable[..., bool]


@pytest.fixture
def stops(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stops]:
    """Yield a function that tells whether the member stops within 100 looks, given these answers."""

    def stops(status: int, body: bytes = b"", dns: str | int = OWN_ADDRESS, serves: bool = True) -> bool:
        def resolve(host: str) -> set[str]:
            answer = dns if host.endswith(".") else OWN_ADDRESS
            if isinstance(answer, int):
                raise socket.gaierror(answer, "no address")
            return {answer}

        stopping = importlib.import_module("stopping")
        connection = Mock(getresponse=lambda: Mock(status=status, read=io.BytesIO(body).read))
        stopping.kubernetes.HTTPSConnection = Mock(return_value=connection)
        stopping.kubernetes.ssl = stopping.kubernetes.ACCOUNT = MagicMock()
        stopping.members._addresses = resolve
        stopping.members.is_ready = lambda: serves
        stopping.time = Mock(monotonic=count().__next__)
        departure = stopping.Departure()
        return any(departure.is_due() for _ in range(100))

    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    monkeypatch.syspath_prepend(STEWARD)
    yield stops
    for file in STEWARD.glob("[!_]*.py"):
        sys.modules.pop(file.stem, None)


@pytest.mark.parametrize("status", [401, 403, 429, 500, 503])
def test_an_error_permits_nothing_and_the_log_names_the_way_out(
    stops: Stops, status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    assert not stops(status, ABOUT_THE_SET)
    assert "kubectl -n apps exec store-0 -- touch /tmp/stop-anyway" in capsys.readouterr().err


def test_only_a_404_about_the_stateful_set_means_that_it_is_gone(stops: Stops) -> None:
    assert stops(404, ABOUT_THE_SET)
    assert not stops(404, b"404 page not found")
    assert not stops(404, b'{"details": {}}')


def test_a_pod_without_rights_stops_once_it_is_cut_off(stops: Stops) -> None:
    assert stops(401, dns=socket.EAI_NONAME)
    assert stops(401, dns="192.0.2.2")
    assert not stops(401, dns=socket.EAI_AGAIN)
    assert not stops(401, serves=False)
    assert stops(401, dns=socket.EAI_AGAIN, serves=False)


def test_a_pod_without_protection_needs_no_answer(stops: Stops, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STEWARD_PROTECTS", "false")
    assert stops(503)
