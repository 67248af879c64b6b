"""Deadlines, TLS settings and channels, for the client and for etcdctl."""

from __future__ import annotations

import time

from pyetcd._native import Channel
from pyetcd.cluster.endpoints import Target

# `$(cat FILE)` keeps line ends and byte order marks. It drops the zero bytes of UTF-16.
AROUND_TOKEN = "\ufeff\udcff\udcfe \t\r\n"


class Deadline:
    """The time by which an operation must finish. Without `seconds`, it never passes."""

    __slots__ = ("_end",)

    def __init__(self, seconds: float | None = None) -> None:
        self._end = None if seconds is None else time.monotonic() + seconds

    def left(self) -> float | None:
        """Return the remaining seconds (at least 0), or None if there is no limit."""
        return None if self._end is None else max(0.0, self._end - time.monotonic())

    def cap(self, seconds: float) -> float:
        """Return `seconds`, or the remaining time if that is shorter."""
        left = self.left()
        return seconds if left is None else min(seconds, left)

    def passed(self) -> bool:
        return self._end is not None and time.monotonic() >= self._end

    def sleep(self, seconds: float) -> None:
        time.sleep(self.cap(seconds))


class Tls:
    """TLS settings. Certificates and key are PEM texts.

    `server_name`, if set, replaces the endpoint's host name when the server's certificate is verified.
    """

    __slots__ = ("ca", "cert", "key", "server_name", "skip_verify")

    def __init__(
        self, ca: bytes | None, cert: bytes | None, key: bytes | None, skip_verify: bool, server_name: str
    ) -> None:
        self.server_name = server_name
        self.ca = ca
        self.cert = cert
        self.key = key
        self.skip_verify = skip_verify


def open_channel(target: Target, tls: Tls | None, dial_seconds: float, ping_seconds: float = 0.0) -> Channel:
    """Return a channel that connects on first use. Raise ValueError if a setting is unusable.

    With `ping_seconds`, a connection in use is pinged that often, and is closed if a reply takes as long.
    """
    return Channel(
        target.address,
        authority=target.authority,
        tls=target.speaks_tls(tls is not None),
        ca=tls.ca if tls else None,
        cert=tls.cert if tls else None,
        key=tls.key if tls else None,
        server_name=(tls.server_name if tls else "") or target.server_name,
        insecure_skip_verify=tls.skip_verify if tls else False,
        connect_timeout=dial_seconds,
        keepalive_time=ping_seconds,
        keepalive_timeout=ping_seconds,
    )
