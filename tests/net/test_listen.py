"""URLs are turned into listening sockets."""

from __future__ import annotations

import errno
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from pyetcd._native import Tls
from pyetcd.net.endpoints import Target
from pyetcd.net.listen import Listener, Sockets
from pyetcd.net.urls import Url, parse_urls
from tests.support.waiting import HANG_SECONDS


def pem(name: str) -> bytes:
    return (Path(__file__).parents[1] / "native" / "certs" / name).read_bytes()


def urls(*texts: str) -> tuple[Url, ...]:
    return parse_urls(texts)


@pytest.fixture
def bound() -> list[Listener]:
    """What a test binds is closed again."""
    kept: list[Listener] = []
    with ExitStack() as stack:
        stack.callback(lambda: [listener.close() for listener in kept])
        yield kept


def test_both_schemes_of_one_address_are_one_socket_that_takes_both(bound: list[Listener]) -> None:
    certificate = Tls(pem("server.pem"), pem("server.key"))
    bound += Sockets().bind(urls("http://127.0.0.1:0", "https://127.0.0.1:0"), certificate)
    assert [(each.tls, each.plain) for each in bound] == [(certificate, True)]


def test_a_secure_address_takes_no_plain_text(bound: list[Listener]) -> None:
    bound += Sockets().bind(urls("https://127.0.0.1:0"), http=False)
    assert [(each.plain, each.grpc, each.http) for each in bound] == [(False, True, False)]


def test_a_port_in_use_gets_etcds_error_and_the_other_listeners_are_closed() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken, socket.create_server(("127.0.0.1", 0)) as free:
        busy, other = taken.getsockname()[1], free.getsockname()[1]
        free.close()
        both = urls(f"http://127.0.0.1:{busy}", f"http://127.0.0.1:{other}")
        words = f"^listen tcp 127.0.0.1:{busy}: bind: address already in use$"
        with pytest.raises(OSError, match=words) as refused:
            Sockets().bind(sorted(both, key=lambda url: url.port == str(busy)))
        assert refused.value.errno == errno.EADDRINUSE
        socket.create_server(("127.0.0.1", other)).close()


def test_an_address_of_another_machine_is_reported_in_etcds_words() -> None:
    with pytest.raises(OSError, match=r"^listen tcp 192\.0\.2\.1:1: bind: cannot assign requested address$"):
        Sockets().bind(urls("http://192.0.2.1:1"))


def test_an_invalid_port_gets_etcds_error() -> None:
    with pytest.raises(OSError, match=r"^listen tcp: address 99999: invalid port$"):
        Sockets().bind(urls("http://127.0.0.1:99999"))


@pytest.mark.parametrize("host", ["", "0.0.0.0", "[::]"])
def test_where_there_is_no_ipv6_all_addresses_are_those_of_ipv4(
    bound: list[Listener], host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Ipv4(socket.socket):
        def __init__(self, family: int, kind: int) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, kind)

    monkeypatch.setattr("pyetcd.net.listen.socket.socket", Ipv4)
    bound += Sockets().bind(urls(f"http://{host}:0"))
    assert bound[0].socket.family == socket.AF_INET


@pytest.mark.parametrize("host", ["", "[::]", "0.0.0.0", "localhost", "127.0.0.1"])
def test_a_listen_host_that_covers_ipv4_is_reached_over_ipv4(bound: list[Listener], host: str) -> None:
    bound += Sockets().bind(urls(f"http://{host}:0"))
    with socket.create_connection(("127.0.0.1", bound[0].socket.getsockname()[1]), timeout=HANG_SECONDS):
        pass


def test_an_empty_port_is_any_free_one(bound: list[Listener]) -> None:
    bound += Sockets().bind(urls("http://127.0.0.1:"))
    assert bound[0].socket.getsockname()[1] > 0


def test_a_port_may_be_the_name_of_a_service(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "getservbyname", lambda name, _: {"etcd-client": 2379}[name])
    assert Target("host:etcd-client").address == "host:2379"
    with pytest.raises(OSError, match=r"^listen tcp 192\.0\.2\.1:2379: bind"):
        Sockets().bind([Url("", "http", "192.0.2.1:etcd-client", "")])


def test_a_port_is_shared_only_when_that_is_asked_for(bound: list[Listener]) -> None:
    bound += Sockets(reuse_port=True).bind(urls("http://127.0.0.1:0"))
    same = urls(f"http://127.0.0.1:{bound[0].socket.getsockname()[1]}")
    bound += Sockets(reuse_port=True).bind(same)
    with pytest.raises(OSError, match="address already in use"):
        Sockets().bind(same)


def test_a_socket_file_left_behind_is_replaced_and_any_other_file_is_not(
    bound: list[Listener], tmp_path: Path
) -> None:
    left = tmp_path / "left"
    bound += Sockets().bind(urls(f"unix://{left}"))
    bound += Sockets().bind(urls(f"unix://{left}"))
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(left))
    precious = tmp_path / "file"
    precious.write_text("precious")
    with pytest.raises(OSError, match=f"^listen unix {precious}: bind: address already in use$"):
        Sockets().bind(urls(f"unix://{precious}"))
    assert precious.read_text() == "precious"


@pytest.mark.parametrize(
    ("passed", "host"),
    [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "localhost"), ("0.0.0.0", "[::]"), ("0.0.0.0", "")],
)
def test_a_socket_that_was_passed_is_taken_by_the_url_of_its_address(
    bound: list[Listener], passed: str, host: str
) -> None:
    with socket.create_server((passed, 0)) as listening:
        sockets = Sockets([listening])
        port = listening.getsockname()[1]
        bound += sockets.bind(urls(f"http://{host}:{port}"))
        assert bound[0].socket is listening
        assert sockets.unclaimed == []


def test_a_socket_that_was_passed_is_not_taken_by_another_address(
    bound: list[Listener], tmp_path: Path
) -> None:
    path = tmp_path / "passed"
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket(socket.AF_UNIX) as unix:
        unix.bind(str(path))
        unix.listen()
        sockets = Sockets([listening, unix])
        bound += sockets.bind(urls("http://127.0.0.1:0", f"unix://{tmp_path / 'other'}"))
        assert sockets.unclaimed == [f"127.0.0.1:{listening.getsockname()[1]}", str(path)]
        assert sockets.bind(urls(f"unix://{path}"))[0].socket is unix
