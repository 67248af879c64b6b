"""How every etcd client of ours reaches a cluster: deadlines, credentials, TLS settings, channels and probes.

The typed client, etcdctl, the gRPC proxy and the discovery client share this module, and the retry rules
in `proto.retries`.
"""

from __future__ import annotations

import time

from pyetcd._native import Channel, RpcError, _authority_certificates
from pyetcd.net.endpoints import Target
from pyetcd.proto.retries import DEADLINE_EXCEEDED, HEALTH, UNAVAILABLE

# `$(cat FILE)` keeps line ends and byte order marks. It drops the zero bytes of UTF-16.
AROUND_TOKEN = "\ufeff\udcff\udcfe \t\r\n"
NOT_CONNECTED = "connection error: "  # the start of gRPC's message when it has no connection
PING_SECONDS_MIN = 10.0  # gRPC's own lower bound, whatever a flag says
PONG_SECONDS = 20.0  # gRPC's default, for a flag that is 0
IN_GOS_WORDS = {  # maps the wire's connection errors to Go's wording
    "error reading from server: ": "",
    "stream closed because of a broken pipe": "EOF",
    "the stream is closed": "EOF",
    "tls: tls handshake eof": "EOF",
}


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
        self,
        ca: bytes | None,
        cert: bytes | None,
        key: bytes | None,
        skip_verify: bool,
        server_name: str = "",
    ) -> None:
        self.server_name = server_name
        self.ca = ca
        self.cert = cert
        self.key = key
        self.skip_verify = skip_verify

    def authorities(self) -> list[bytes]:
        """Return the certificates of `ca` that a channel trusts, in DER."""
        return _authority_certificates(self.ca or b"")


def split_user(user: str, password: str) -> tuple[str, str]:
    """Return name and password. Without a `password`, `user` may be `name:password`."""
    if not password:
        user, _, password = user.partition(":")
    return user, password


def uses_tls(ca: str, cert: str, key: str, *, asked: bool) -> bool:
    """Return whether these file names, or another flag, ask for TLS. Raise ValueError for half a key pair."""
    if bool(cert) != bool(key):
        raise ValueError(f"KeyFile and CertFile must both be present[key: {key}, cert: {cert}]")
    return bool(ca or cert or asked)


def open_channel(
    target: Target,
    tls: Tls | None,
    dial_seconds: float,
    ping_seconds: float = 0.0,
    pong_seconds: float | None = None,
    *,
    ping_idle: bool = False,
) -> Channel:
    """Return a channel that connects on first use. Raise ValueError if a setting is unusable.

    With `ping_seconds`, a connection in use (with `ping_idle`, any) is pinged after so long a silence. It is
    closed if it stays silent as long again, or for `pong_seconds` if given.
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
        keepalive_timeout=ping_seconds if pong_seconds is None else pong_seconds,
        keepalive_idle=ping_idle,
    )


def keepalive(time_seconds: float, timeout_seconds: float) -> tuple[float, float]:
    """Return `ping_seconds` and `pong_seconds` for a pair of keepalive flags, as clientv3 reads them."""
    return max(time_seconds, PING_SECONDS_MIN) if time_seconds > 0 else 0.0, timeout_seconds or PONG_SECONDS


def cannot_dial(target: Target) -> str:
    """Return gRPC's message for a target that has a `problem`."""
    return f'{NOT_CONNECTED}desc = "transport: Error while dialing: {target.problem}"'


def silence(channel: Channel, seconds: float) -> str | None:
    """Probe the server. Return None if it sends any response, or else the reason in gRPC's wording."""
    try:
        channel.unary(HEALTH, b"", [], seconds)
    except RpcError as error:
        if error.code == DEADLINE_EXCEEDED:
            return f'{NOT_CONNECTED}desc = "error reading server preface: i/o timeout"'
        if error.code == UNAVAILABLE:
            why = error.message
            for ours, theirs in IN_GOS_WORDS.items():
                why = why.replace(ours, theirs)
            return why if error.unsent else f'{NOT_CONNECTED}desc = "error reading server preface: {why}"'
    return None
