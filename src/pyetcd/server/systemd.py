"""Implements systemd's readiness notification and socket activation.

With `Type=notify`, systemd names a datagram socket in `NOTIFY_SOCKET`, and the member sends it one message
when ready. Without the variable nothing is sent, but the log lines are the same, as in etcd.

With socket activation (sd_listen_fds(3)), the process named by `LISTEN_PID` inherits `LISTEN_FDS` listening
sockets, starting at descriptor 3. Clients that connect during a restart then wait instead of being refused.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping, MutableMapping
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import os_error

VARIABLE: Final = "NOTIFY_SOCKET"
FIRST_DESCRIPTOR: Final = 3
READY: Final = b"READY=1"

_log = logs.get("etcdmain")


def notify_ready(environment: Mapping[str, str]) -> None:
    """Send the readiness message and log the outcome."""
    _log.info("notifying init daemon")
    path = environment.get(VARIABLE, "")
    if path:
        address = "\0" + path[1:] if path.startswith("@") else path  # Linux's abstract namespace
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as channel:
                channel.connect(address)
                channel.send(READY)
        except OSError as error:
            why = f"dial unixgram {path}: connect: {os_error(error)}"
            _log.error("failed to notify systemd for readiness", {"error": why})
            return
    _log.info("successfully notified init daemon")


def passed_sockets(environment: MutableMapping[str, str]) -> list[socket.socket]:
    """Return the sockets that the service manager passed in, and hide them from child processes.

    Raise OSError if one is not a listening stream socket.
    """
    meant_for, count = environment.pop("LISTEN_PID", ""), environment.pop("LISTEN_FDS", "")
    environment.pop("LISTEN_FDNAMES", None)
    if meant_for != str(os.getpid()) or not count.isdecimal():
        return []
    passed = []
    for descriptor in range(FIRST_DESCRIPTOR, FIRST_DESCRIPTOR + int(count)):
        listener = socket.socket(fileno=descriptor)
        listener.set_inheritable(False)
        listens = listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
        if listener.type != socket.SOCK_STREAM or not listens:
            raise OSError(f"descriptor {descriptor} that was passed by the service manager does not listen")
        passed.append(listener)
    if passed:
        _log.info("listening on sockets of the service manager", {"count": len(passed)})
    return passed
