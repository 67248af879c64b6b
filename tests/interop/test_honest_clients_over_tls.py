"""Clients that depend on how a server frames messages and treats pings work over TLS, with large values.

Each test runs against real etcd too, which shows that it asks nothing more of pyetcd.
"""

from __future__ import annotations

import queue
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import requests
from etcd3gw.client import Etcd3Client
from etcd3gw.types import Event
from etcd3gw.watch import Watcher

from tests.interop.tls_servers import TlsServer
from tests.support.certificates import Authority, trusting

SECONDS = 30


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module", params=["etcd", "pyetcd"])
def server(
    request: pytest.FixtureRequest,
    mainetcd: Path,
    authority: Authority,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[TlsServer]:
    executable = mainetcd if request.param == "etcd" else None
    cert, key = authority.issue("server", ["127.0.0.1"], file=request.param)
    flags = {"cert_file": cert, "key_file": key, "unsafe_no_fsync": "true"}
    with closing(TlsServer(executable, tmp_path_factory.mktemp(request.param), **flags)) as made:
        yield made


@pytest.fixture
def gateway(server: TlsServer, authority: Authority) -> Iterator[Etcd3Client]:
    with requests.Session() as session:
        session.trust_env = False  # REQUESTS_CA_BUNDLE would replace the authority
        session.verify = str(authority.ca)
        session.get_adapter("https://").init_poolmanager(1, 10, ssl_context=trusting(authority.ca))
        yield Etcd3Client("127.0.0.1", server.port, "https", timeout=SECONDS, session=session)


class Values:
    """All values of a key, from etcd3gw's watcher. If that cannot parse a message, it only falls silent."""

    def __init__(self, gateway: Etcd3Client, key: str) -> None:
        self._events: queue.SimpleQueue[Event] = queue.SimpleQueue()
        self.close = Watcher(gateway, key, self._events.put, start_revision=1).stop

    def take(self) -> str:
        return self._events.get(timeout=SECONDS)["kv"]["value"].decode()


def test_the_watcher_of_etcd3gw_gets_large_values(gateway: Etcd3Client) -> None:
    with closing(Values(gateway, "live")) as watched:
        for size in (1, 50_000, 1_400_000, 2):
            gateway.put("live", "x" * size)
            assert watched.take() == "x" * size


def test_the_watcher_of_etcd3gw_resumes_over_a_long_history(gateway: Etcd3Client) -> None:
    values = [f"{number:01000}" for number in range(100)]
    for value in values:
        gateway.put("past", value)
    with closing(Values(gateway, "past")) as watched:
        assert [watched.take() for _ in values] == values


def test_a_go_client_that_pings_without_a_stream_keeps_its_connection(
    goclient: Path, server: TlsServer, authority: Authority
) -> None:
    done = subprocess.run([goclient, server.client_url, authority.ca], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
