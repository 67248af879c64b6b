"""Which answers of Kubernetes' API, of DNS and of the peers let the member of a deleted pod stop."""

from __future__ import annotations

import importlib
import io
import json
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from itertools import count, cycle
from unittest.mock import MagicMock, Mock

import pytest

from tests.chart.helm import CHART
from tests.chart.steward_views import rules, view

STEWARD = CHART / "files/steward"
OWN_ADDRESS = "192.0.2.1"
VARIABLES = {
    "ETCD_NAME": "store-0",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://store-0.invalid:2380",
    "STEWARD_ENDPOINT": "http://store-0.invalid:2379",
    "STEWARD_NAMESPACE": "apps",
    "STEWARD_PROTECTS": "true",
    "KUBERNETES_SERVICE_HOST": "api.invalid",
    "KUBERNETES_SERVICE_PORT": "443",
}
ABOUT_THE_SET = b'{"details": {"name": "store"}}'

Stops = Callable[..., bool]


@pytest.fixture
def stops(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stops]:
    """Yield a function that tells whether the member stops within 100 looks, given these answers."""

    def stops(
        status: int,
        body: bytes = b"",
        dns: str | int = OWN_ADDRESS,
        serves: bool = True,
        reaches: Sequence[str] = ("012",),
        seen: object = None,
    ) -> bool:
        """`reaches` has the members that answer in each look, and repeats. `seen` is the API's view."""
        looks = cycle(reaches)

        def listed_at(url: str) -> list[object]:
            urls = stopping.members.urls_of(f"store-{number}" for number in range(3))
            listed = [rules.Member(0, name, 0, each, False) for name, each in urls.items()]
            return listed if any(f"store-{number}" in url for number in answering) else []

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
        stopping.members.listed_at = listed_at
        stopping.members.is_stalled = lambda _: False
        if seen:
            stopping.POD = "2"
            stopping._protected_view = lambda: seen
        stopping.time = Mock(monotonic=count().__next__)
        departure = stopping.Departure()
        for _ in range(100):
            answering = next(looks)
            if departure.is_due():
                return True
        return False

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
    assert stops(401, dns=socket.EAI_AGAIN, serves=False, reaches=[""])


@pytest.mark.parametrize("seen", [None, view("CC1", 3)], ids=["without the API", "with the API"])
def test_a_member_stops_once_it_has_neither_served_nor_reached_a_peer_for_a_while(
    stops: Stops, seen: object
) -> None:
    assert stops(503, seen=seen, serves=False, reaches=["0"])
    assert not stops(503, seen=seen, serves=True, reaches=["0"]), "its old connections still work"
    assert not stops(503, seen=seen, serves=False, reaches=["01"])
    assert not stops(503, seen=seen, serves=False, reaches=["0"] * 20 + ["01"])


def test_a_surplus_member_that_is_cut_off_stops_only_if_the_others_serve(stops: Stops) -> None:
    assert stops(503, seen=view("CC1", 2), serves=False, reaches=["0"])
    assert not stops(503, seen=view("DD1", 2), serves=False, reaches=["0"])


@pytest.mark.usefixtures("stops")
def test_the_quorum_does_not_count_on_another_member_whose_disk_hangs() -> None:
    members = importlib.import_module("members")
    urls = members.urls_of(f"store-{number}" for number in range(3))
    listed = json.dumps([{"id": 1, "name": name, "peerURLs": [url]} for name, url in urls.items()])

    def connection(url: str) -> Mock:
        headers = {} if "store-2" in url else {"X-Pyetcd-Log-Stall-Seconds": "3.0"}
        return Mock(getresponse=lambda: Mock(status=200, read=listed.encode, getheader=headers.get))

    members._connection = connection
    assert members.view(3, {}).answering == {"store-0", "store-2"}


def test_a_pod_without_protection_needs_no_answer(stops: Stops, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STEWARD_PROTECTS", "false")
    assert stops(503)
