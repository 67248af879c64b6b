"""Binds listening sockets for URLs and hands them to the native server.

* URLs with the same address (`http://` and `https://`) share one socket that accepts both.
* A socket that the service manager has already bound is reused.
* As in Go, a wildcard (`0.0.0.0`, `[::]` or an empty host) serves IPv4 and IPv6, and a name with both kinds
  of address listens on IPv4. An address that is taken is an error, even if the name has another.
* Unlike in Go, the URLs of one list may divide a port between the two families, as in `0.0.0.0` and `[::1]`.
* A stale socket file is replaced, but no other kind of file. On shutdown we remove the socket files that we
  created, and leave those of the service manager.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from pyetcd._native import Server, Tls
from pyetcd.net.urls import Url, UrlError, join_host_port, port_number

BACKLOG: Final = 65535  # the kernel lowers it to net.core.somaxconn
PORT_MAX: Final = 65535
_WILDCARDS: Final = ("", "0.0.0.0", "::")


class CannotListen(OSError):
    """An address cannot be bound. The message is Go's."""


@dataclass(slots=True)
class Listener:
    """A bound socket and the protocols that it accepts. `tls` is None if it accepts only plain text."""

    url: Url
    socket: socket.socket
    tls: Tls | None = None
    plain: bool = True
    grpc: bool = True
    http: bool = True
    has_file: bool = False  # whether we created a socket file for it

    @property
    def address(self) -> str:
        """The address for log lines: host and port, or a path."""
        return self.url.host + self.url.path

    def open(self, server: Server) -> None:
        """Start accepting connections. The native server takes ownership of the socket."""
        assert self.tls is not None or self.plain, "a secure URL is never served in plain text"
        serves = (self.tls, self.plain, self.grpc, self.http)
        if self.has_file:
            server.listen(self.socket.detach(), *serves, removes_file=True)
        else:
            server.listen(self.socket.detach(), *serves)

    def close(self) -> None:
        """Close the socket unless `open` has handed it over."""
        if self.has_file and self.socket.fileno() >= 0:
            with suppress(OSError):
                os.remove(self.url.socket_path)
        self.socket.close()


class Sockets:
    """Binds URLs to sockets. A URL reuses the `inherited` listening socket with its address, if any."""

    def __init__(self, inherited: Iterable[socket.socket] = (), *, reuse_port: bool = False) -> None:
        self._inherited = list(inherited)
        self._reuse_port = reuse_port

    def bind(
        self, urls: Sequence[Url], tls: Tls | None = None, *, grpc: bool = True, http: bool = True
    ) -> list[Listener]:
        """Bind one socket per address, in the order of the URLs. Secure URLs require `tls`.

        Raise CannotListen if an address cannot be bound.
        """
        places: dict[str, list[Url]] = {}
        for url in urls:
            places.setdefault(url.host + url.path, []).append(url)
        bound: list[Listener] = []
        try:
            for same in places.values():
                secured = tls if any(url.is_secure for url in same) else None
                plain = not all(url.is_secure for url in same)
                listening, is_ours = self._bind(same[0], _neighbours(same[0], urls))
                has_file = is_ours and same[0].is_unix
                bound.append(Listener(same[0], listening, secured, plain, grpc, http, has_file))
        except OSError:
            for listener in bound:
                listener.close()
            raise
        return bound

    @property
    def unclaimed(self) -> list[str]:
        """The addresses of the inherited sockets that no URL has asked for."""
        return [_text(each) for each in self._inherited]

    def _bind(self, url: Url, neighbours: set[str]) -> tuple[socket.socket, bool]:
        """Return a listening socket, and whether it was created rather than inherited."""
        for each in self._inherited:
            if _is_at(each, url):
                self._inherited.remove(each)
                return each, False
        if url.is_unix:
            return _bind_unix(url.socket_path), True
        return _bind_tcp(url, neighbours, self._reuse_port), True


def _neighbours(url: Url, urls: Sequence[Url]) -> set[str]:
    """Return the other hosts that the list names for this URL's port."""
    return {each.hostname for each in urls if not each.is_unix and each.port == url.port} - {url.hostname}


def _addresses(url: Url, neighbours: set[str]) -> list[tuple[int, Any]]:
    """Return the families and socket addresses at which a URL can be served, the preferred one first."""
    host = url.hostname
    try:
        port = port_number(url.port)
    except UrlError as error:
        raise CannotListen(f"listen tcp: {error}") from None
    if host == "0.0.0.0" and any(":" in each or each == "localhost" for each in neighbours):
        return [(socket.AF_INET, (host, port))]
    if host in _WILDCARDS:
        return [(socket.AF_INET6, ("::", port)), (socket.AF_INET, ("0.0.0.0", port))]
    try:
        # Pass bytes: for a str, Python would load the IDNA codec, which these URLs do not need.
        found = socket.getaddrinfo(host.encode(), port, type=socket.SOCK_STREAM)
    except socket.gaierror:
        raise CannotListen(f"listen tcp: lookup {host}: no such host") from None
    addresses = [(int(family), address) for family, _, _, _, address in found]
    is_ipv4_served = "0.0.0.0" in neighbours or "127.0.0.1" in neighbours
    preferred = socket.AF_INET6 if is_ipv4_served else socket.AF_INET
    return sorted(addresses, key=lambda pair: pair[0] != preferred)


def _bind_tcp(url: Url, neighbours: set[str], reuse_port: bool) -> socket.socket:
    """Listen at the first of the URL's addresses that this machine has."""
    failures = []
    for family, address in _addresses(url, neighbours):
        try:
            return _listener(family, address, reuse_port)
        except OSError as error:
            host = url.hostname if url.hostname in _WILDCARDS else address[0]
            failure = _failed(error, f"listen tcp {join_host_port(host, address[1])}")
        if failure.errno == errno.EADDRINUSE:
            raise failure  # at another address, two servers would answer to one name
        failures.append(failure)
    raise min(failures, key=lambda each: each.errno == errno.EAFNOSUPPORT)  # any other reason says more


def _listener(family: int, address: Any, reuse_port: bool) -> socket.socket:
    listening = socket.socket(family, socket.SOCK_STREAM)
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listening.bind(address)
        listening.listen(BACKLOG)
    except OSError:
        listening.close()
        raise
    return listening


def _bind_unix(path: str) -> socket.socket:
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        if os.path.lexists(path) and stat.S_ISSOCK(os.lstat(path).st_mode):
            os.remove(path)
        listening.bind(path)
        listening.listen(BACKLOG)
    except OSError as error:
        listening.close()
        raise _failed(error, f"listen unix {path}") from None
    return listening


def _failed(error: OSError, what: str) -> CannotListen:
    """Return an error with Go's message, without Python's `[Errno n]` prefix."""
    reason = os.strerror(error.errno).lower() if error.errno else str(error)
    failure = CannotListen(f"{what}: bind: {reason}")
    failure.errno = error.errno
    return failure


def _is_at(listening: socket.socket, url: Url) -> bool:
    address = listening.getsockname()
    if listening.family == socket.AF_UNIX:
        return url.is_unix and address == url.socket_path
    if url.is_unix or str(address[1]) != url.port:
        return False
    if url.hostname in _WILDCARDS:
        return address[0] in _WILDCARDS
    return any(address[0] == named[0] for _, named in _addresses(url, set()))


def _text(listening: socket.socket) -> str:
    address = listening.getsockname()
    return str(address) if listening.family == socket.AF_UNIX else join_host_port(*address[:2])
