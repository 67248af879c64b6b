"""A panic on the wire's thread ends the call that it hits, is reported, and leaves the others alone."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyetcd._native import Limits, Meta
from tests.native.wire_harness import DATA, RST_STREAM, Harness, Raw, message, serving

TRIPWIRE = "/trip"
INTERNAL_ERROR = 2


@pytest.fixture
def harness() -> Iterator[Harness]:
    with serving(Limits(tripwire=TRIPWIRE)) as running:
        yield running


def reported(harness: Harness) -> list[object]:
    return [event.payload for event in harness.wait("PANICKED")]


def test_a_panic_while_a_request_is_read_resets_only_its_stream(harness: Harness) -> None:
    raw = Raw(harness.port)
    raw.request(1, "/test.Echo/Chat", payload=None)
    raw.request(3, TRIPWIRE)
    assert raw.until(RST_STREAM, 3).error == INTERNAL_ERROR
    raw.request(5)
    assert raw.until(DATA, 5).payload == message(b"hi")
    assert reported(harness) == [b"the tripwire was touched"]
    assert not harness.events("CANCEL")


def test_a_panic_while_a_call_is_answered_spares_the_rest_of_the_batch(harness: Harness) -> None:
    raw = Raw(harness.port)
    for stream in (1, 3):
        raw.request(stream, "/test.Echo/Hold")
    first, second = (event.call for event in harness.wait("UNARY", 2))
    harness.server.finish_many([(first, 5, TRIPWIRE), (second, 5, "after")])
    assert raw.until(RST_STREAM, 1).error == INTERNAL_ERROR
    assert raw.status(3) == ("5", "after")
    assert reported(harness) == [b"the tripwire was touched"]


def test_a_panic_in_an_http1_connection_closes_only_that(harness: Harness) -> None:
    other, raw = Raw(harness.port), Raw(harness.port, hello=False)
    raw.send(f"GET {TRIPWIRE} HTTP/1.1\r\nhost: h\r\n\r\n".encode())
    assert raw.socket.recv(100) == b""
    assert reported(harness) == [b"the tripwire was touched"]
    other.request(1)
    assert other.until(DATA, 1)


def test_metadata_may_have_more_headers_than_a_header_map_holds() -> None:
    headers = [(f"h{number}", "") for number in range(40_000)]
    assert Meta(peer="p", authority="a", headers=headers).headers == headers
