"""Sends each log line to the systemd journal, as a datagram in the journal's native protocol.

The line's level determines its priority. If the journal refuses a line, because it is restarting or the line
is too long, the line goes to the fallback. As in etcd, that is standard error.
"""

from __future__ import annotations

import socket
import struct
from typing import Final

from pyetcd.base.logs.thread import Sink

SOCKET: Final = "/run/systemd/journal/socket"
# syslog priorities of debug, info, warn, error, fatal
_PRIORITIES: Final = (7, 6, 4, 3, 2)


class Journal:
    """A sink that writes to the journal. The constructor raises OSError if this machine has none."""

    def __init__(self, fallback: Sink, address: str = SOCKET) -> None:
        self._fallback = fallback
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            self._socket.connect(address)
        except OSError:
            self._socket.close()
            raise

    def write(self, level: int, line: bytes) -> bool:
        message = line.rstrip(b"\n")
        datagram = b"PRIORITY=%d\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n%s%s\n" % (
            _PRIORITIES[level],
            struct.pack("<Q", len(message)),
            message,
        )
        try:
            self._socket.send(datagram)
        except OSError:
            return self._fallback.write(level, line)
        return True

    def takes(self, line: bytes) -> bool:
        return self._fallback.takes(line)

    def close(self) -> None:
        self._socket.close()
        self._fallback.close()
