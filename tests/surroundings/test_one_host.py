"""Listening and dialling where a name has several addresses, or where the kernel is set up unusually."""

import socket
import subprocess

import pytest

from pyetcd._native import Channel, RpcError
from pyetcd.explore.fetching import fetch
from pyetcd.net import dns
from pyetcd.net.connecting import connect
from pyetcd.net.listen import CannotListen, Sockets
from pyetcd.net.urls import parse_urls
from tests.clusters.cluster import until
from tests.clusters.programs import OUR_ETCD
from tests.native.wire_harness import serving
from tests.surroundings.balancers import listens
from tests.surroundings.namespaces import SILENT, address, make_lan, name_host, run_isolated, shell

HOUR = 3600  # an attempt that waits for its timeout ends the test


def bind(*hosts):
    return Sockets().bind(parse_urls(f"http://{host}:2379" for host in hosts))


def a_wildcard_serves_both_families_and_names_ipv4_clients_plainly(_):
    with serving() as harness:
        bind("0.0.0.0")[0].open(harness.server)
        for host in ("127.0.0.1", "[::1]"):
            Channel(f"{host}:2379").unary("/test.Echo/Say", b"", [], HOUR)
            assert harness.events("UNARY")[-1].meta.peer.startswith(f"{host}:")


def a_port_that_is_taken_in_one_family_ends_the_start(_):
    for first, second, named in [("localhost", "localhost", "127.0.0.1"), ("[::1]", "0.0.0.0", "0.0.0.0")]:
        [taken] = bind(first)
        with pytest.raises(CannotListen, match=f"^listen tcp {named}:2379: bind: address already in use$"):
            bind(second)
        taken.close()


def two_urls_may_divide_a_port_between_the_families(_):
    for hosts in [("0.0.0.0", "[::1]"), ("0.0.0.0", "localhost"), ("127.0.0.1", "localhost")]:
        listeners = bind(*hosts)
        assert [each.socket.getsockname()[0] for each in listeners] == [hosts[0], "::1"]
        for each in listeners:
            each.close()


def every_dialler_passes_a_silent_address(_):
    make_lan((4, 6))
    name_host("node", [address(6, SILENT), address(4, 1)])
    assert dns.address("node", 2379) == address(6, SILENT)
    with serving() as harness:
        bind("0.0.0.0")[0].open(harness.server)
        assert connect("node", 2379, HOUR).getpeername() == (address(4, 1), 2379)
        assert fetch("http://node:2379/metrics", None, HOUR) == "GET /metrics 0"
        subprocess.Popen(
            [OUR_ETCD, "gateway", "start", "--endpoints=node:2379", "--listen-addr=0.0.0.0:23790"]
        )
        until(lambda: listens(23790), "the gateway listens")
        for target in ("node:2379", "[::1]:23790"):
            assert Channel(target, connect_timeout=HOUR).unary("/test.Echo/Say", b"hi", [], 60) == b"hi"


def a_dial_fails_if_no_address_accepts(_):
    make_lan((4, 6))
    with pytest.raises(ConnectionRefusedError):
        connect("localhost", 2379, HOUR)
    with pytest.raises(TimeoutError):
        connect(address(4, SILENT), 2379, 0.01)


def a_socket_is_not_left_connected_to_itself(_):
    shell("echo 40000 40000 > /proc/sys/net/ipv4/ip_local_port_range")
    with pytest.raises(RpcError, match="connection refused"):
        Channel("127.0.0.1:40000").unary("/test.Echo/Say", b"", [], 60)
    socket.create_server(("127.0.0.1", 40000))


def the_unspecified_ipv6_address_is_dialled_on_a_host_without_ipv6(_):
    make_lan((4,))
    with serving() as harness:
        bind("[::]")[0].open(harness.server)
        assert Channel("[::]:2379").unary("/test.Echo/Say", b"hi", [], 60) == b"hi"


def an_abstract_socket_is_dialled(_):
    with serving() as harness:
        harness.server.listen(socket.create_server("\0etcd", family=socket.AF_UNIX).detach())
        assert Channel("unix:@etcd").unary("/test.Echo/Say", b"hi", [], 60) == b"hi"


def discovery_knows_a_host_of_both_families_by_its_ipv4_address(_):
    make_lan((4, 6))
    name_host("both", [address(6, 1), address(4, 1)])
    name_host("six", [address(6, 1)])
    assert dns.address_preferring_ipv4("both", 2380) == address(4, 1)
    assert dns.address_preferring_ipv4("six", 2380) == address(6, 1)


@pytest.mark.parametrize(
    "case",
    [
        a_wildcard_serves_both_families_and_names_ipv4_clients_plainly,
        a_port_that_is_taken_in_one_family_ends_the_start,
        two_urls_may_divide_a_port_between_the_families,
        every_dialler_passes_a_silent_address,
        a_dial_fails_if_no_address_accepts,
        a_socket_is_not_left_connected_to_itself,
        the_unspecified_ipv6_address_is_dialled_on_a_host_without_ipv6,
        an_abstract_socket_is_dialled,
        discovery_knows_a_host_of_both_families_by_its_ipv4_address,
    ],
)
def test_on_a_host_of_its_own(tmp_path, case):
    run_isolated(case, tmp_path)
