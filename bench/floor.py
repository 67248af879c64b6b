"""Measures the least time that a call through a follower can take, with the same delays as a cluster has.

An idle echo server stands in for the members. Each call is the series of exchanges that the protocol needs.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from statistics import median
from subprocess import Popen
from tempfile import TemporaryFile
from threading import Thread

from bench import slow_syncs
from bench.relays import HOST, Relays

ECHO, SYNC = b"e", b"s"
SAMPLES = 15


def measure(round_trip_seconds: float, sync_seconds: float) -> dict[str, float]:
    """Return the median seconds of each kind of call."""
    with ExitStack() as stack:
        with socket.create_server((HOST, 0)) as listener:
            port = listener.getsockname()[1]
            command = [*slow_syncs.launcher(sync_seconds), sys.executable, "-m", "bench.floor"]
            server = stack.enter_context(Popen(command, stdin=listener.fileno()))
        stack.callback(server.kill)
        relays = stack.enter_context(closing(Relays([port], round_trip_seconds)))
        client = stack.enter_context(socket.create_connection((HOST, port)))
        peer = stack.enter_context(socket.create_connection((HOST, relays.ports[port])))
        to_leader = [(client, ECHO), (peer, ECHO)]
        calls = {"put": [*to_leader, (peer, SYNC)], "get": to_leader, "renewal": to_leader}
        floors = {name: median(_time(exchanges) for _ in range(SAMPLES)) for name, exchanges in calls.items()}
    return floors | {"event": floors["put"]}


def _time(exchanges: Sequence[tuple[socket.socket, bytes]]) -> float:
    began = time.monotonic()
    for connection, request in exchanges:
        connection.sendall(request)
        if connection.recv(1) != request:
            raise ConnectionError("the echo server has ended")
    return time.monotonic() - began


def _serve(listener: socket.socket) -> None:
    while True:
        connection, _ = listener.accept()
        Thread(target=_echo, args=(connection,)).start()


def _echo(connection: socket.socket) -> None:
    with connection, TemporaryFile(dir=slow_syncs.MEMORY) as file:
        while request := connection.recv(1):
            if request == SYNC:
                os.fdatasync(file.fileno())
            connection.sendall(request)


if __name__ == "__main__":
    _serve(socket.socket(fileno=sys.stdin.fileno()))
