"""As with etcd, a Unix socket's file exists while it is listened on and is removed afterwards."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd._native import Limits, Server, Wake
from pyetcd.net.listen import Sockets
from pyetcd.net.urls import parse_urls
from tests.support.waiting import until

PATIENCE_SECONDS = 10.0


@pytest.fixture
def server() -> Iterator[Server]:
    made = Server(Wake(), [], Limits())
    yield made
    made.shutdown(0.0)


def test_a_file_goes_when_its_listener_does(server: Server, tmp_path: Path) -> None:
    path = tmp_path / "etcd.sock"
    (listener,) = Sockets().bind(parse_urls([f"unix://{path}"]))
    listener.open(server)
    assert path.is_socket()
    server.stop_accepting()
    until(lambda: not path.exists(), f"{path} is removed", PATIENCE_SECONDS)


def test_a_listener_that_was_never_opened_leaves_no_file(tmp_path: Path) -> None:
    (listener,) = Sockets().bind(parse_urls([f"unix://{tmp_path}/etcd.sock"]))
    listener.close()
    assert not list(tmp_path.iterdir())


def test_the_files_of_others_stay(server: Server, tmp_path: Path) -> None:
    """The service manager's, and that of a member which has taken our place."""
    managed, taken = tmp_path / "managed.sock", tmp_path / "taken.sock"
    with socket.socket(socket.AF_UNIX) as inherited, socket.socket(socket.AF_UNIX) as next_one:
        inherited.bind(str(managed))
        inherited.listen()
        sockets = Sockets([inherited.dup()])
        for listener in sockets.bind(parse_urls([f"unix://{managed}", f"unix://{taken}"])):
            listener.open(server)
        taken.rename(tmp_path / "old")
        next_one.bind(str(taken))
        server.shutdown(0.0)
        assert managed.is_socket()
        assert taken.is_socket()
