"""Makes urllib connect through `connecting`, so that a silent address does not fail a request."""

from __future__ import annotations

from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from ssl import SSLContext
from urllib.request import HTTPHandler, HTTPSHandler, Request

from pyetcd.net.connecting import connect


class _Plain(HTTPConnection):
    def connect(self) -> None:
        assert self.timeout is not None, "every request has a timeout"
        self.sock = connect(self.host, self.port, self.timeout)


class _Secure(HTTPSConnection, _Plain):
    """HTTPSConnection adds TLS to the socket of the class after it."""


class Handler(HTTPHandler, HTTPSHandler):
    """Replaces urllib's handlers for http and https in `build_opener`."""

    def __init__(self, context: SSLContext) -> None:
        super().__init__(context=context)
        self._tls = context

    def http_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_Plain, req)

    def https_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_Secure, req, context=self._tls)
