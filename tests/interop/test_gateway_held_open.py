"""On a JSON gateway request that is held open, later messages are answered as they arrive."""

from __future__ import annotations

import base64
import json
import socket
import time
from types import TracebackType
from typing import Any

import pytest

from tests.interop.servers import Etcd
from tests.support.server_calls import grant, time_to_live

SECONDS = 20


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Open:
    """A chunked request whose body goes on while it is answered."""

    def __init__(self, etcd: Etcd, path: str) -> None:
        self._socket = socket.create_connection(("127.0.0.1", etcd.port), SECONDS)
        head = f"POST {path} HTTP/1.1\r\nHost: etcd\r\nTransfer-Encoding: chunked\r\n\r\n"
        self._socket.sendall(head.encode())
        self._answers = self._socket.makefile("rb")
        self._has_head = False

    def say(self, text: str) -> None:
        data = text.encode()
        self._socket.sendall(b"%x\r\n%s\r\n" % (len(data), data))

    def hear(self, what: str = "result") -> dict[str, Any]:
        if not self._has_head:
            assert b"200" in self._answers.readline()
            while self._answers.readline() != b"\r\n":
                pass
            self._has_head = True
        text = b""
        while not text.endswith(b"\n"):
            length = int(self._answers.readline(), 16)
            assert length, "the answer has ended"
            text += self._answers.read(length)
            self._answers.readline()
        heard: dict[str, Any] = json.loads(text)[what]
        return heard

    def __enter__(self) -> Open:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._answers.close()
        self._socket.close()


@pytest.mark.parametrize("path", ["/v3/lease/keepalive", "/v3beta/lease/keepalive"])
def test_a_lease_lives_as_long_as_one_open_request_renews_it(etcd: Etcd, path: str) -> None:
    grant(etcd, 600, 77)
    with Open(etcd, path) as renewals:
        for _ in range(16):
            sent = time.monotonic()
            renewals.say('{"ID": 77}\n')
            told = renewals.hear()
            assert (told["ID"], told["TTL"]) == ("77", "600")
            left = time_to_live(etcd, 77).TTL
            assert left >= int(600 - (time.monotonic() - sent)), "its time counts from this renewal"
            time.sleep(0.3)


def test_a_watch_is_changed_by_the_request_that_made_it(etcd: Etcd) -> None:
    with Open(etcd, "/v3/watch") as watch:
        create = json.dumps({"create_request": {"key": b64("a")}})
        watch.say(create[:10])
        watch.say(create[10:])
        assert watch.hear()["created"]
        etcd.put(b"a", b"1")
        assert watch.hear()["events"][0]["kv"]["value"] == b64("1")
        watch.say(json.dumps({"create_request": {"key": b64("b")}}) + '{"progress_request": {}}')
        assert watch.hear()["watch_id"] == "1"
        watch.say('{"cancel_request": {"watch_id": 0}}')
        while not (told := watch.hear()).get("canceled"):
            pass
        assert told.get("watch_id", "0") == "0"
        etcd.put(b"a", b"2")
        etcd.put(b"b", b"3")
        assert watch.hear()["events"][0]["kv"]["value"] == b64("3")


def test_a_message_that_is_too_large_ends_an_answer_that_has_begun(etcd: Etcd) -> None:
    with Open(etcd, "/v3/watch") as watch:
        watch.say(json.dumps({"create_request": {"key": b64("a")}}))
        assert watch.hear()["created"]
        watch.say(json.dumps({"create_request": {"key": b64("a" * (5 << 19))}}))
        error = watch.hear("error")
        assert (error["code"], error["message"].partition(" (")[0]) == (
            8,
            "grpc: received message larger than max",
        )
