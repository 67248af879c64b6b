"""Runs `etcdctl ui`, for the tests, the pictures and the million-key proof."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import closing
from functools import cached_property
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

ETCDCTL = Path(sys.executable).with_name("etcdctl")
SECONDS = 60
PATIENCE = (f"--command-timeout={SECONDS}s", f"--dial-timeout={SECONDS}s")
# The ConfigMap "demo", as Kubernetes' API server stores it.
CONFIG_MAP = b'k8s\0\n\x0f\n\x02v1\x12\tConfigMap\x12\x08\n\x06\n\x04demo\x1a\0"\0'


def pod(image: bytes) -> bytes:
    """Return the Pod "web" with one container, as Kubernetes' API server stores it."""

    def field(number: int, data: bytes) -> bytes:
        return bytes([number << 3 | 2, len(data)]) + data

    spec = field(2, field(1, b"app") + field(2, image))
    kind = field(1, b"v1") + field(2, b"Pod")
    return b"k8s\0" + field(1, kind) + field(2, field(1, field(1, b"web")) + field(2, spec))


class Answer(NamedTuple):
    status: int
    headers: HTTPMessage
    text: str

    @property
    def lines(self) -> list[Any]:
        return [json.loads(line) for line in self.text.splitlines()]


class Ui:
    """A running `etcdctl ui`. Either a browser or `token` uses up its code."""

    def __init__(self, *flags: str, browser: Path | None = None) -> None:
        self.process = subprocess.Popen(
            [ETCDCTL, "ui", *PATIENCE, *flags, *([] if browser else ["--no-browser"])],
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | {"BROWSER": str(browser or "")},
        )
        self.address = self.process.stdout.readline().removeprefix("Open ").strip()
        assert self.address, "etcdctl ui did not start"
        self.origin, self.code = self.address.split("/#code=")
        self.port = urlsplit(self.origin).port

    def __enter__(self) -> Ui:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()

    def request(self, method: str, path: str, body: str = "", **headers: str | None) -> Answer:
        """Send a request with the page's Origin. A header that is None is left out."""
        sent = {name: value for name, value in ({"Origin": self.origin} | headers).items() if value}
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=SECONDS)) as connection:
            connection.request(method, path, body.encode(), sent)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read().decode())

    @cached_property
    def token(self) -> str:
        """The Authorization header of the session."""
        return "Bearer " + self.request("POST", "/api/session", Authorization=f"Bearer {self.code}").text

    def act(self, action: str, /, **parameters: object) -> Answer:
        return self.request("POST", f"/api/{action}", json.dumps(parameters), Authorization=self.token)

    def result(self, action: str, /, **parameters: object) -> Any:
        """Return the last result of an action that must succeed."""
        *_, last, end = [{}, *self.act(action, **parameters).lines]
        assert end == {"end": True}
        return last["result"]

    def error(self, action: str, /, **parameters: object) -> str:
        """Return the message of an action that must fail."""
        return self.act(action, **parameters).lines[-1]["error"]
