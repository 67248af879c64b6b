"""Clients that the wire refuses are counted, and the log names them."""

from __future__ import annotations

import json
import socket

from tests.interop.servers import Etcd
from tests.server.scrape import scrape

MALFORMED = "a malformed HTTP/1.1 request"


def test_a_client_that_violates_the_protocol_is_counted_and_named(etcd: Etcd) -> None:
    for _ in range(3):
        with socket.create_connection(("127.0.0.1", etcd.port), 10) as client:
            client.sendall(b"\0\1\2\3 no request\r\n\r\n")
            last = "{}:{}".format(*client.getsockname())
            assert client.recv(100).startswith(b"HTTP/1.1 400")
    assert f'pyetcd_wire_refusals_total{{reason="{MALFORMED}"}} 3' in scrape(etcd).text.splitlines()
    etcd.stop()  # the log tells once a minute, and at the end
    told = [json.loads(line) for line in etcd.printed.text().splitlines() if "refused clients" in line]
    assert [(line["reason"], line["times"], line["latest-remote-addr"]) for line in told] == [
        (MALFORMED, 3, last)
    ]
