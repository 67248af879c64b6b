"""Outgoing HTTP/1.1 requests: complete or streamed, on pooled or dedicated connections."""

import socket
import time

import pytest

from pyetcd._native import ClientTls, HttpResponse, Limits, Server, Tls, Wake
from tests.native.scripted_servers import OK, closing_after_each_answer, scripted
from tests.native.wire_harness import (
    HOUR,
    Harness,
    listen_tcp,
    listen_unix,
    pem,
    serving,
    until,
)
from tests.support.real_time import ahead_of_timer


@pytest.fixture
def peer():
    """The one who is dialled."""
    with serving(streamed_paths=["/hold/upload"]) as running:
        yield running


@pytest.fixture
def harness():
    """The one who dials."""
    with serving(Limits(http_body_bytes=100_000, answer_bytes=100_000)) as running:
        yield running


def at(peer):
    return f"127.0.0.1:{peer.port}"


def test_a_local_address_is_where_the_wire_dials_from(peer):
    peer.on_http = lambda call, request: peer.server.http_reply(call, 200, [], b"ok")
    with serving(local_address="127.0.0.5") as running:
        running.server.dial(at(peer), "GET", "/", [])
        assert answer(running) == (200, b"ok")
    assert peer.wait("HTTP")[-1].meta.peer.startswith("127.0.0.5:")


def test_an_address_that_is_not_ours_or_of_another_family_cannot_be_dialled_from(peer):
    for local, why in (("192.0.2.1", "cannot assign requested address"), ("::1", "dial tcp")):
        with serving(local_address=local) as running:
            running.server.dial(at(peer), "GET", "/", [])
            assert why in reason(running)
    with pytest.raises(ValueError, match="bad local_address"):
        Server(Wake(), [], Limits(), local_address="localhost")


def parts_of(harness, call):
    return b"".join(event.payload for event in harness.events("MESSAGE") if event.call == call)


def answer(harness, count=1):
    """Status and body of the last of so many answers."""
    payload = harness.wait("RESPONSE", count)[-1].payload
    assert isinstance(payload, HttpResponse)
    return payload.status, payload.body


def reason(harness, count=1):
    """Why the last of so many calls failed."""
    return harness.wait("FAILED", count)[-1].payload.decode()


def long_answers(peer):
    """The peer begins an answer to every request and leaves it open; returns its calls."""
    calls = []

    def begin(call, _request):
        calls.append(call)
        peer.server.http_reply(call, 200, [("x-kind", "stream")], b"", end=False)

    peer.on_http = begin
    return calls


AHEAD = (1 << 20) + (512 << 10)  # what is read ahead of what was consumed, and the last event of it


def test_a_whole_answer_comes_with_its_status_headers_and_body(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/raft?x=1", [("X-Etcd-Cluster-ID", "1f")], b"abc")
    assert answer(harness) == (200, b"POST /raft?x=1 3")
    event = harness.events("RESPONSE")[0]
    assert event.call == call
    assert ("content-type", "text/plain") in event.payload.headers
    asked = peer.wait("HTTP")[0]
    assert ("x-etcd-cluster-id", "1f") in asked.payload.headers
    assert asked.meta.authority == at(peer)


def test_a_header_that_is_not_ascii_is_sent_as_utf_8(harness, peer):
    harness.server.dial(at(peer), "GET", "/", [("X-PeerURLs", "unix://zürich:1")])
    sent = dict(peer.wait("HTTP")[0].payload.headers)["x-peerurls"]
    assert sent.encode("latin-1") == "unix://zürich:1".encode()


def test_a_large_body_in_parts_goes_out_whole(harness, peer):
    harness.server.dial(at(peer), "POST", "/p", [], [b"x" * 300_000, b"y" * 10, b"z" * 100_000])
    assert answer(harness) == (200, b"POST /p 400010")


def test_the_host_may_be_given(harness, peer):
    harness.server.dial(at(peer), "GET", "/", [("host", "member.example")])
    assert peer.wait("HTTP")[0].meta.authority == "member.example"


def test_a_unix_socket_is_dialled(harness, peer, tmp_path):
    path = str(tmp_path / "peer.sock")
    listen_unix(peer.server, path)
    harness.server.dial(f"unix:{path}", "GET", "/u", [])
    assert answer(harness) == (200, b"GET /u 0")
    assert peer.events("HTTP")[0].meta.authority == "localhost"


@pytest.mark.parametrize(
    ("method", "path", "headers"),
    [
        ("BAD METHOD", "/", []),
        ("GET", "no path", []),
        ("GET", "/", [("bad name", "x")]),
        ("GET", "/", [("x", "\n")]),
    ],
)
def test_invalid_request_arguments_raise_at_once(harness, method, path, headers):
    with pytest.raises(ValueError, match="bad"):
        harness.server.dial("127.0.0.1:1", method, path, headers)


# Answers that stream.


def test_a_streamed_answer_comes_as_it_is_sent(harness, peer):
    calls = long_answers(peer)
    call = harness.server.dial(at(peer), "GET", "/raft/stream/message", [], stream=True)
    head = harness.wait("RESPONSE")[0]
    assert (head.call, head.payload.status, head.payload.body) == (call, 200, b"")
    peer.server.send_many([(calls[0], b"one")])
    assert harness.wait("MESSAGE")[0].payload == b"one"
    peer.server.send_many([(calls[0], [b"tw", b"o"])])
    harness.wait("MESSAGE", 2)
    peer.server.finish_many([(calls[0], 0, "")])
    assert harness.wait("HALF_CLOSE")[0].call == call
    assert parts_of(harness, call) == b"onetwo"


def test_a_busy_stream_costs_few_events(harness, peer):
    calls = long_answers(peer)
    call = harness.server.dial(at(peer), "GET", "/", [], stream=True)
    harness.wait("RESPONSE")
    peer.server.send_many([(calls[0], b"0123456789")] * 5000)
    peer.server.finish_many([(calls[0], 0, "")])
    harness.wait("HALF_CLOSE")
    assert parts_of(harness, call) == b"0123456789" * 5000
    assert len(harness.events("MESSAGE")) < 50


def test_a_stream_is_not_read_while_python_does_not_drain(peer):
    idle, busy = 0.2, 0.4  # waiting for Python is not the peer's silence

    def transfer():
        with serving(Limits(max_pending_events=8)) as harness:
            call = harness.server.dial(at(peer), "GET", "/", [], stream=True, idle_timeout=idle)
            until(lambda: harness.seen)
            harness.stop_draining()
            peer.server.send_many([(each, bytes(1 << 20)) for each in calls] * 32)
            time.sleep(busy)
            unsent = peer.server.send_many([(each, b"") for each in calls])
            peer.server.finish_many([(each, 0, "") for each in calls])
            harness.resume_draining()
            until(lambda: harness.events("HALF_CLOSE") or harness.events("FAILED"))
            assert not harness.events("FAILED")
            return unsent[-1], len(parts_of(harness, call))

    calls = long_answers(peer)
    unsent, received = ahead_of_timer(busy + idle, transfer)
    # The bound on events and what the kernel holds have left; the rest stays with the sender.
    assert unsent > 8 << 20
    assert received == 32 << 20


def test_a_streamed_answer_that_breaks_off_has_failed(harness, peer):
    calls = long_answers(peer)
    harness.server.dial(at(peer), "GET", "/", [], stream=True)
    harness.wait("RESPONSE")
    peer.server.send_many([(calls[0], b"some")])
    harness.wait("MESSAGE")
    peer.server.finish_many([(calls[0], 13, "broken")])
    assert reason(harness) == "unexpected EOF"
    assert parts_of(harness, harness.events("FAILED")[0].call) == b"some"


# Uploads.


def test_an_upload_is_fed_in_parts_and_then_answered(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], b"head ", upload=True)
    begun = peer.wait("HTTP")[0]
    assert begun.payload.body == b""
    assert ("transfer-encoding", "chunked") in begun.payload.headers
    assert harness.server.send_many([(call, [b"and ", b"tail"])])[0] >= 0
    harness.server.finish_many([(call, 0, "")])
    assert peer.wait("HALF_CLOSE")[0].call == begun.call
    assert parts_of(peer, begun.call) == b"head and tail"
    peer.server.http_reply(begun.call, 204, [], b"")
    assert answer(harness) == (204, b"")
    assert harness.server.send_many([(call, b"late")]) == [-1]


def test_an_upload_past_a_slow_reader_stays_bounded(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], upload=True)
    served = peer.wait("HTTP")[0].call
    part, total = bytes(256 << 10), 64 << 20
    sent = taken = fillings = 0
    while taken < total:
        if sent < total and len(harness.events("WRITABLE")) == fillings:
            unsent = harness.server.send_many([(call, part)])[0]
            assert unsent <= (1 << 20) + len(part)
            fillings += unsent > 1 << 20
            sent += len(part)
            continue
        time.sleep(0.001)
        arrived = sum(len(event.payload) for event in peer.events("MESSAGE"))
        assert arrived - taken <= AHEAD
        peer.server.consumed(served, arrived - taken)
        taken = arrived
    harness.server.finish_many([(call, 0, "")])
    peer.wait("HALF_CLOSE")
    assert fillings > 1


def test_an_answer_before_the_end_of_an_upload_ends_it(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], b"some", upload=True)
    served = peer.wait("HTTP")[0].call
    peer.server.http_reply(served, 412, [], b"no\n")
    assert answer(harness) == (412, b"no\n")
    assert harness.server.send_many([(call, b"more")]) == [-1]


def test_an_answer_reaches_a_sender_in_full_flow(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], bytes(16 << 20), upload=True)
    served = peer.wait("HTTP")[0].call
    peer.server.http_reply(served, 412, [], b"no\n")
    assert answer(harness) == (412, b"no\n")
    assert harness.server.send_many([(call, b"more")]) == [-1]


def test_an_upload_given_up_breaks_off(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], b"some", upload=True)
    served = peer.wait("HTTP")[0].call
    harness.server.finish_many([(call, 13, "disk error")])
    assert peer.wait("CANCEL")[0].call == served
    assert harness.seen == []


def test_an_upload_that_waits_for_python_is_not_idle(harness, peer):
    call = harness.server.dial(at(peer), "POST", "/hold/upload", [], upload=True, idle_timeout=0.1)
    peer.wait("HTTP")
    time.sleep(0.3)
    assert harness.server.send_many([(call, b"late")]) != [-1], "the upload is still open"
    harness.server.finish_many([(call, 0, "")])
    assert reason(harness).endswith("i/o timeout")


def test_an_upload_to_a_peer_that_does_not_read_is_aborted(harness):
    with scripted(b"", close=False) as (target, _heads):
        call = harness.server.dial(target, "POST", "/", [], bytes(32 << 20), upload=True, idle_timeout=0.2)
        assert reason(harness).endswith("i/o timeout")
    assert harness.server.send_many([(call, b"more")]) == [-1]


# Kept connections.


def test_requests_share_a_kept_connection(harness, peer):
    for count in range(1, 4):
        harness.server.dial(at(peer), "GET", f"/{count}", [])
        assert answer(harness, count)[0] == 200
    assert len({event.meta.peer for event in peer.events("HTTP")}) == 1


def test_the_connections_of_a_burst_are_kept_for_the_next(harness, peer):
    for count in (20, 40):
        for _ in range(20):
            harness.server.dial(at(peer), "GET", "/hold", [])
        for event in peer.wait("HTTP", count)[-20:]:
            peer.server.http_reply(event.call, 200, [], b"")
        harness.wait("RESPONSE", count)
    assert len({event.meta.peer for event in peer.events("HTTP")}) < 30  # the last may not be back yet


def test_streams_and_uploads_have_connections_of_their_own(harness, peer):
    calls = long_answers(peer)
    harness.server.dial(at(peer), "GET", "/", [], stream=True)
    harness.server.dial(at(peer), "POST", "/", [], upload=True)
    harness.wait("RESPONSE")
    until(lambda: peer.server.connections() == 2)
    peer.server.finish_many([(calls[0], 0, "")])
    harness.wait("HALF_CLOSE")
    until(lambda: peer.server.connections() == 1)


def test_a_request_that_was_read_and_not_answered_is_not_sent_again_if_it_may_have_an_effect(harness):
    with scripted([OK, b""], OK) as (target, heads):
        harness.server.dial(target, "POST", "/raft", [], b"")
        assert answer(harness) == (200, b"ok")
        harness.server.dial(target, "POST", "/raft", [], b"")
        assert reason(harness) == "EOF"
        assert len(heads) == 2
        harness.server.dial(target, "POST", "/raft", [], b"")
        assert answer(harness, 2) == (200, b"ok")


def test_a_request_that_only_reads_is_sent_again_on_a_new_connection(harness):
    with scripted([OK, b""], OK) as (target, heads):
        for count in (1, 2):
            harness.server.dial(target, "GET", "/version", [])
            assert answer(harness, count) == (200, b"ok")
    assert len(heads) == 3
    assert not harness.events("FAILED")


@pytest.mark.parametrize("secure", [False, True])
def test_a_connection_that_was_closed_while_it_was_idle_costs_no_request(harness, secure):
    """Each is closed before the next request is made, which nobody had time to notice by himself."""
    count = 50
    tls = identity() if secure else None
    with closing_after_each_answer(count, secure) as (port, closed):
        for number in range(1, count + 1):
            harness.server.dial(f"localhost:{port}", "POST", "/raft", [], b"", tls=tls)
            assert answer(harness, number) == (200, b"ok")
            assert closed.acquire(timeout=10)
    assert not harness.events("FAILED")


def test_a_request_is_not_retried_if_its_reused_connection_breaks_within_the_response(harness):
    with scripted([OK, b"HTTP/1.1 2"], OK) as (target, _heads):
        harness.server.dial(target, "POST", "/raft", [])
        assert answer(harness) == (200, b"ok")
        harness.server.dial(target, "POST", "/raft", [])
        assert reason(harness) == "unexpected EOF"


# TLS.


def tls_port(peer, client_ca=True):
    ca = pem("ca.pem") if client_ca else None
    return listen_tcp(peer.server, 0, Tls(pem("server.pem"), pem("server.key"), ca))


def identity(name="client", **options):
    return ClientTls(ca=pem("ca.pem"), cert=pem(f"{name}.pem"), key=pem(f"{name}.key"), **options)


def test_members_know_each_other_by_certificates(harness, peer):
    port, tls = tls_port(peer), identity()
    for count in (1, 2):
        harness.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)
        assert answer(harness, count)[0] == 200
    events = peer.events("HTTP")
    assert list(events[0].meta.certificate_names) == ["client-name"]
    assert events[0].meta.peer == events[1].meta.peer


def test_connections_of_one_identity_are_not_used_by_another(harness, peer):
    port = tls_port(peer, client_ca=False)
    for count, tls in enumerate([identity(), identity(), ClientTls(insecure_skip_verify=True)], 1):
        harness.server.dial(f"localhost:{port}", "GET", "/", [], tls=tls)
        assert answer(harness, count)[0] == 200
    assert len({event.meta.peer for event in peer.events("HTTP")}) == 3


UNTRUSTED = "tls: failed to verify certificate: x509: "


@pytest.mark.parametrize(
    ("tls", "text"),
    [
        (lambda: ClientTls(ca=pem("ca.pem")), "remote error: tls: certificate required"),
        (lambda: identity("stranger"), "remote error: tls: unknown certificate authority"),
        (ClientTls, UNTRUSTED + "certificate signed by unknown authority"),
        (
            lambda: identity(server_name="other.example"),
            UNTRUSTED + "certificate is valid for localhost, not other.example",
        ),
    ],
)
def test_a_failed_handshake_is_reported_in_gos_words(harness, peer, tls, text):
    harness.server.dial(f"localhost:{tls_port(peer)}", "GET", "/", [], tls=tls())
    assert reason(harness) == text


def test_a_plain_server_is_no_tls_server(harness, peer):
    harness.server.dial(at(peer), "GET", "/", [], tls=identity(server_name="localhost"))
    assert reason(harness) == "tls: first record does not look like a TLS handshake"


def test_a_tls_server_closes_on_plain_text(harness, peer):
    harness.server.dial(f"127.0.0.1:{tls_port(peer)}", "GET", "/", [])
    assert reason(harness) in {
        "EOF",
        "net/http: HTTP/1.x transport connection broken: malformed HTTP response",
    }


@pytest.mark.parametrize("bad", [{"ca": b"x"}, {"cert": b"x"}, {"cert": b"x", "key": b"y"}])
def test_bad_certificates_are_reported_at_once(bad):
    with pytest.raises(ValueError, match=r"\w"):
        ClientTls(**bad)


# Failures.


def closed_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def test_a_target_that_cannot_be_reached(harness, tmp_path):
    port = closed_port()
    targets = {
        f"127.0.0.1:{port}": f"dial tcp 127.0.0.1:{port}: connect: connection refused",
        "no..host:1": "dial tcp: lookup no..host: no such host",
        f"unix:{tmp_path}/none": f"dial unix {tmp_path}/none: connect: no such file or directory",
        "portless": "dial tcp: address portless: missing port in address",
    }
    calls = {harness.server.dial(target, "GET", "/", []): text for target, text in targets.items()}
    failed = {event.call: event.payload.decode() for event in harness.wait("FAILED", len(targets))}
    assert failed == calls


@pytest.mark.parametrize(
    ("said", "text"),
    [
        (b"", "EOF"),
        (b"HTTP/1.1 200 OK\r\ncontent-le", "unexpected EOF"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf", "unexpected EOF"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nha", "unexpected EOF"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n", "unexpected EOF"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nxyz\r\n", "malformed chunked encoding"),
        (b"SSH-2.0-x\r\n\r\n", "net/http: HTTP/1.x transport connection broken: malformed HTTP response"),
        (
            b"HTTP/1.1 200 OK\r\n" + b"x: y\r\n" * 400_000,
            "net/http: server response headers exceeded the limit; aborted",
        ),
        (
            b"HTTP/1.1 200 OK\r\nx: " + b"y" * 4_000_000,
            "net/http: server response headers exceeded the limit; aborted",
        ),
        (
            b"HTTP/1.1 200 OK\r\ncontent-length: 100001\r\n\r\n" + bytes(100_001),
            "http: response body too large",
        ),
    ],
)
@pytest.mark.parametrize("stream", [False, True])
def test_a_peer_that_misbehaves(harness, said, text, stream):
    with scripted(said) as (target, _heads):
        call = harness.server.dial(target, "GET", "/", [], stream=stream)
        if stream and text == "http: response body too large":
            harness.wait("HALF_CLOSE")
            assert len(parts_of(harness, call)) == 100_001
        else:
            assert reason(harness) == text


def test_a_body_may_end_with_the_connection(harness):
    with scripted(b"HTTP/1.0 200 OK\r\n\r\nall of it") as (target, _heads):
        harness.server.dial(target, "GET", "/", [])
        assert answer(harness) == (200, b"all of it")


def test_a_reset_is_named_by_both_ends(harness):
    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]
    harness.server.dial(f"127.0.0.1:{port}", "GET", "/", [])
    connection, address = listener.accept()
    connection.recv(1)  # what is unread makes the close a reset
    connection.close()
    assert (
        reason(harness)
        == f"read tcp 127.0.0.1:{address[1]}->127.0.0.1:{port}: read: connection reset by peer"
    )


@pytest.mark.parametrize(
    "said", [b"", b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf"]
)
@pytest.mark.parametrize("stream", [False, True])
def test_a_silent_peer_is_left_after_the_idle_timeout(harness, said, stream):
    with scripted(said, close=False) as (target, _heads):
        begun = time.monotonic()
        harness.server.dial(target, "GET", "/", [], stream=stream, idle_timeout=0.2)
        assert reason(harness).endswith("i/o timeout")
        assert time.monotonic() - begun > 0.15


def test_the_idle_timeout_begins_anew_with_every_byte(harness, peer):
    calls = long_answers(peer)
    sent_at = [time.monotonic()]
    call = harness.server.dial(at(peer), "GET", "/", [], stream=True, idle_timeout=0.2)
    until(lambda: peer.events("HTTP") or harness.events("FAILED"))
    while len(sent_at) < 15 and not harness.events("FAILED"):
        sent_at.append(time.monotonic())
        peer.server.send_many([(calls[0], b".")])
        time.sleep(0.02)
    assert reason(harness).endswith("i/o timeout")
    assert time.monotonic() - sent_at[len(parts_of(harness, call))] > 0.15


def test_a_trickling_peer_is_dropped_at_the_deadline(harness, peer):
    def has_failed():
        peer.server.send_many([(event.call, b".") for event in peer.events("HTTP")])
        return harness.events("FAILED")

    long_answers(peer)
    begun = time.monotonic()
    harness.server.dial(at(peer), "GET", "/", [], stream=True, idle_timeout=HOUR, timeout=0.2)
    until(has_failed)
    assert reason(harness) == "context deadline exceeded"
    assert time.monotonic() - begun > 0.15


def test_a_handshake_has_its_own_timeout():
    with serving(Limits(handshake_timeout=0.1)) as harness, socket.create_server(("127.0.0.1", 0)) as silent:
        target = f"127.0.0.1:{silent.getsockname()[1]}"
        harness.server.dial(target, "GET", "/", [], tls=identity(), connect_timeout=HOUR)
        assert reason(harness) == "net/http: TLS handshake timeout"


# Giving up.


def test_a_call_hung_up_is_never_heard_of_again(harness, peer):
    calls = long_answers(peer)
    call = harness.server.dial(at(peer), "GET", "/", [], stream=True)
    harness.wait("RESPONSE")
    harness.server.hang_up(call)
    harness.server.hang_up(call)
    assert peer.wait("CANCEL")[0].call == calls[0]
    until(lambda: peer.server.connections() == 0)
    assert [event.kind for event in harness.seen] == ["RESPONSE"]


def test_a_call_hung_up_while_it_is_dialled(harness):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        target = f"127.0.0.1:{silent.getsockname()[1]}"
        call = harness.server.dial(target, "GET", "/", [], tls=identity())
        connection, _ = silent.accept()
        harness.server.hang_up(call)
        while connection.recv(4096):
            pass
    assert harness.seen == []


def test_a_shutdown_ends_what_was_dialled(peer):
    calls = long_answers(peer)
    harness = Harness()
    streaming = harness.server.dial(at(peer), "GET", "/", [], stream=True)
    harness.wait("RESPONSE")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        target = f"127.0.0.1:{silent.getsockname()[1]}"
        waiting = harness.server.dial(target, "GET", "/", [], tls=identity(), connect_timeout=HOUR)
        harness.shut_down_without_waiting()
    ended = {event.call: event.payload for event in harness.wait("FAILED", 2)}
    assert ended == {streaming: b"context canceled", waiting: b"context canceled"}
    assert peer.wait("CANCEL")[0].call == calls[0]
    harness.close()


def test_what_is_dialled_after_a_shutdown_is_never_heard_of(peer):
    harness = Harness()
    harness.server.shutdown(0)
    harness.server.dial(at(peer), "GET", "/", [])
    harness.close()
    assert harness.seen == []
