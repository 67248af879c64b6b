"""Makes a forked child release the ports, connections and file locks of the parent's embedded members.

The member's threads do not exist in the child, but its descriptors do. They would keep the ports bound, the
clients waiting and the data directory locked after the member has ended.

Native threads open descriptors at any moment, so no list of them would be current. Instead the child examines
every descriptor that it has inherited. It points the member's at /dev/null rather than closing them, because
inherited objects still hold their numbers.
"""

from __future__ import annotations

import _socket  # gevent replaces the class in `socket` with one that changes the descriptor's flags
import os
import socket
import stat
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from pyetcd.config.server_config import ServerConfig
from pyetcd.store.cluster.datadir import DataDir

_DESCRIPTORS: Final = "/proc/self/fd" if sys.platform == "linux" else "/dev/fd"
_DESCRIPTORS_TRIED: Final = 1 << 14
_EVERY_HOST: Final = ("", "0.0.0.0", "::")

Address = str | tuple[str, int]
"""The path of a Unix socket, or an IP address and a port. An empty IP address matches any."""

_directories: Final[list[str]] = []
_addresses: Final[list[Address]] = []


@contextmanager
def kept_from_children(config: ServerConfig) -> Iterator[None]:
    """Within the block, forked children release the files and sockets of the member with this `config`."""
    data_dir = DataDir(config.data_dir, config.wal_dir)
    directories = [os.path.abspath(path) for path in (data_dir.snap, data_dir.wal, f"{data_dir.wal}.tmp")]
    addresses = list(_listen_addresses(config))
    _directories.extend(directories)
    _addresses.extend(addresses)
    try:
        yield
    finally:
        for directory in directories:
            _directories.remove(directory)
        for address in addresses:
            _addresses.remove(address)


def _listen_addresses(config: ServerConfig) -> Iterator[Address]:
    clients = (*config.listen_client_urls, *config.listen_client_http_urls)
    for url in (*clients, *config.listen_peer_urls, *config.listen_metrics_urls):
        with suppress(OSError, ValueError):  # the member reports a bad URL when it binds
            if url.is_unix:
                yield url.socket_path
            elif url.hostname in _EVERY_HOST:
                yield "", int(url.port)
            else:
                for *_, address in socket.getaddrinfo(url.hostname.encode(), None, type=socket.SOCK_STREAM):
                    yield str(address[0]), int(url.port)


def _release() -> None:
    if not _directories:
        return
    files = set(_files())
    timeout = socket.getdefaulttimeout()
    socket.setdefaulttimeout(None)  # with a timeout, examining a socket would make it non-blocking
    with open(os.devnull, "rb") as null:
        for fd in _descriptors():
            with suppress(OSError):  # it may not be open
                found = os.fstat(fd)
                if _is_served(fd) if stat.S_ISSOCK(found.st_mode) else (found.st_dev, found.st_ino) in files:
                    os.dup2(null.fileno(), fd, inheritable=False)
    socket.setdefaulttimeout(timeout)
    _directories.clear()
    _addresses.clear()


def _descriptors() -> Iterable[int]:
    try:
        return map(int, os.listdir(_DESCRIPTORS))
    except OSError:  # a chroot without /proc
        return range(_DESCRIPTORS_TRIED)


def _files() -> Iterator[tuple[int, int]]:
    """Yield the device and inode of the members' files, which the parent goes on creating and removing."""
    for directory in _directories:
        with suppress(OSError):
            for name in os.listdir(directory):
                with suppress(OSError):
                    found = os.stat(f"{directory}/{name}")
                    yield found.st_dev, found.st_ino


def _is_served(fd: int) -> bool:
    """Return whether this socket is a member's listener, or a connection that one has accepted."""
    probe = _socket.socket(fileno=fd)
    try:
        family, kind, address = probe.family, probe.type, probe.getsockname()
    finally:
        probe.detach()
    if kind == socket.SOCK_STREAM and family in (socket.AF_INET, socket.AF_INET6):
        return address[:2] in _addresses or ("", address[1]) in _addresses
    return family == socket.AF_UNIX and address in _addresses


os.register_at_fork(after_in_child=_release)
