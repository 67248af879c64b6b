"""Delays the links between processes on one machine, as a distance would."""

from __future__ import annotations

import socket
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from select import select
from threading import Thread

HOST = "127.0.0.1"
IDLE_SECONDS = 0.1  # how soon idle relays notice that they are closed


class Relays:
    """Forwards connections to local ports, and delays each direction by half of a round trip.

    `ports` has the port of each target's relay. One thread serves all, with `select`, because `epoll` rounds
    a timeout up to milliseconds. A receiver that stops reading holds up all links.
    """

    def __init__(self, targets: Iterable[int], round_trip_seconds: float) -> None:
        self._delay_seconds = round_trip_seconds / 2
        self._targets = {socket.create_server((HOST, 0)): target for target in targets}
        self.ports = {target: listener.getsockname()[1] for listener, target in self._targets.items()}
        self._other_end: dict[socket.socket, socket.socket] = {}
        self._in_transit: deque[tuple[float, socket.socket, bytes]] = deque()  # arrival, receiver, data
        self._is_open = True
        self._thread = Thread(target=self._run)
        self._thread.start()

    def close(self) -> None:
        self._is_open = False
        self._thread.join()
        for one in [*self._targets, *self._other_end, *self._other_end.values()]:
            one.close()

    def _run(self) -> None:
        while self._is_open:
            timeout = self._deliver()
            readable, _, _ = select([*self._targets, *self._other_end], [], [], timeout)
            for one in readable:
                if one in self._targets:
                    self._accept(one)
                else:
                    self._receive(one)

    def _accept(self, listener: socket.socket) -> None:
        near, _ = listener.accept()
        try:
            far = socket.create_connection((HOST, self._targets[listener]))
        except OSError:
            near.close()
            return
        for one, other in ((near, far), (far, near)):
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._other_end[one] = other

    def _receive(self, sender: socket.socket) -> None:
        data = b""
        with suppress(OSError):
            data = sender.recv(1 << 16)
        self._in_transit.append((time.monotonic() + self._delay_seconds, self._other_end[sender], data))
        if not data:
            del self._other_end[sender]
            sender.close()

    def _deliver(self) -> float:
        """Pass on the data that is due, and return the seconds until more is."""
        while self._in_transit:
            arrival, receiver, data = self._in_transit[0]
            remaining = arrival - time.monotonic()
            if remaining > 0:
                return remaining
            self._in_transit.popleft()
            with suppress(OSError):
                if data:
                    receiver.sendall(data)
                else:
                    receiver.shutdown(socket.SHUT_RDWR)
        return IDLE_SECONDS
