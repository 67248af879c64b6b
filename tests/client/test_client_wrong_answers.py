"""The client leaves whatever cannot serve, also behind one address, and its errors name the likely cause."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import grpc
import h2.config
import h2.connection
import h2.events
import pytest

import pyetcd
from pyetcd.client.blocking.balancer import Endpoint
from pyetcd.client.policy import HAS_QUORUM, failure
from pyetcd.testing import cluster
from tests.client.client_harness import PATIENCE, FaultyEndpoint, only_pyetcd, prefer, until_unavailable_says
from tests.support.ports import free_port
from tests.support.waiting import until


@contextmanager
def web_server(status):
    """Answer every HTTP/2 request with `status` and no body. Yield the port."""

    def serve(peer):
        session = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        session.initiate_connection()
        with suppress(OSError, h2.exceptions.ProtocolError), peer:
            while data := peer.recv(1 << 16):
                for event in session.receive_data(data):
                    if isinstance(event, h2.events.RequestReceived):
                        session.send_headers(event.stream_id, [(":status", str(status))], end_stream=True)
                peer.sendall(session.data_to_send())

    def accept():
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", free_port())) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)


@contextmanager
def other_grpc_server():
    server = grpc.server(ThreadPoolExecutor(2))
    port = server.add_insecure_port(f"127.0.0.1:{free_port()}")
    server.start()
    try:
        yield port
    finally:
        server.stop(None).wait()


@only_pyetcd
@pytest.mark.parametrize("answer", [200, 302, 403, 404, 500, 503, "grpc"])
def test_every_kind_of_call_leaves_an_endpoint_that_is_not_etcd(answer, connect, server, other):
    with other_grpc_server() if answer == "grpc" else web_server(answer) as port:
        wrong = f"127.0.0.1:{port}"
        reader, writer, watcher = (connect([wrong, server.client_url]) for _ in range(3))
        for client in (reader, writer, watcher):
            prefer(client, wrong)
        watch = watcher.watch("k")
        writer.put("k", "v")
        assert reader.get("k").version == next(watch).kv.version == 1


@only_pyetcd
def test_errors_say_what_is_wrong_with_an_endpoint(connect, server):
    def explains(words, endpoint):
        client = connect(endpoint, timeout=0.2)
        for call in (client.get, client.watch):
            until_unavailable_says(words, call)

    with web_server(404) as port:
        explains("404 Not Found (this may not be etcd's client port", f"127.0.0.1:{port}")
    explains("may not speak TLS", f"https://127.0.0.1:{server.port}")
    with other_grpc_server() as port, pytest.raises(pyetcd.EtcdError, match="is not etcd"):
        connect(f"127.0.0.1:{port}").get("k")


@only_pyetcd
def test_one_address_is_dialed_again_when_its_member_falls_silent(connect, relays, other):
    frozen, healthy = (int(relay.url.partition(":")[2]) for relay in relays)
    with closing(FaultyEndpoint(frozen)) as balancer:
        reader, watcher = (connect(balancer.url, failover_timeout=0.05, timeout=15) for _ in range(2))
        watch = watcher.watch("k")
        reader.get("k")
        balancer.port, relays[0].silent = healthy, True
        revision = other.put("k", "v").revision
        assert reader.get("k").mod_revision == revision  # sooner than keep-alive pings would tell
        assert watch.next(15).revision == revision


@only_pyetcd
def test_one_address_is_dialed_again_when_it_leads_to_another_kind_of_server(connect, server, other):
    with other_grpc_server() as port, closing(FaultyEndpoint(port)) as balancer:
        client = connect(balancer.url)
        with pytest.raises(pyetcd.EtcdError, match="is not etcd"):
            client.get("k")
        balancer.port = server.port
        assert client.get("k") is None


@only_pyetcd
def test_nothing_waits_on_a_connection_that_one_address_has_replaced(connect, relays, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.balancer.PING_SECONDS", 10 * PATIENCE)
    frozen, healthy = (int(relay.url.partition(":")[2]) for relay in relays)
    with closing(FaultyEndpoint(frozen)) as balancer, ThreadPoolExecutor() as pool:
        client = connect(balancer.url, failover_timeout=0.05)
        watch = client.watch("k")
        relays[0].mute_after = b"marked"
        reading = pool.submit(client.get, "marked", timeout=PATIENCE / 4)
        client._connection.balancer.can_fail_over = False  # as if no check had finished yet
        until(lambda: relays[0].muted)
        balancer.port = healthy
        client._connection.balancer.current.reset()  # as after another call's timeout
        revision = other.put("k", "v").revision
        assert reading.result() is None
        assert watch.next(PATIENCE / 4).revision == revision


def test_a_long_check_of_one_address_keeps_one_probe_for_each_connection(monkeypatch):
    class Refused:
        def wait(self, seconds):
            return failure("nobody serves")

        def close(self):
            del unclosed[self]

    def probe(endpoint, *_):
        assert endpoint not in unclosed.values()
        asked.append(endpoint)
        balancer.can_fail_over = len(asked) < 30
        unclosed[call := Refused()] = endpoint
        return call

    unclosed, asked = {}, []
    monkeypatch.setattr(Endpoint, "probe", probe)
    with pyetcd.connect(f"127.0.0.1:{free_port()}", failover_timeout=0.01, dial_timeout=PATIENCE) as client:
        balancer = client._connection.balancer
        assert balancer._find_better(balancer.current, HAS_QUORUM) is None
    assert len(asked) > len(set(asked))
    assert not unclosed


def test_one_address_is_dialed_again_when_its_member_has_no_leader(tmp_path):
    def port_of(member):
        return int(member.endpoint.partition(":")[2])

    with cluster(tmp_path, heartbeat_interval=50, election_timeout=500) as members:
        cut_off = members.followers()[0]
        with (
            closing(FaultyEndpoint(port_of(cut_off))) as balancer,
            pyetcd.connect(balancer.url, timeout=PATIENCE, failover_timeout=PATIENCE) as reader,
            reader.at(balancer.url) as watcher,
        ):
            watch = watcher.watch("k")
            reader.get("k")
            members.partition(cut_off)
            until(lambda: not cut_off.client().maintenance.status().leader)
            balancer.port = port_of(members.leader())
            assert reader.get("k") is None
            revision = reader.put("k", "v").revision
            assert watch.next(PATIENCE).revision == revision
