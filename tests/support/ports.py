"""Hands out ports that no other test process and no outgoing connection takes."""

import os
import socket
from itertools import count

PORTS = range(22_400, 31_000)  # the commands in the docs use the ports on both sides

_ports = count(os.getpid() * 2003)  # offset by PID, so that concurrent sessions rarely collide
_workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
_worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_width = len(PORTS) // _workers  # each worker of a session has its own range


def free_port() -> int:
    """Return a free port below the ephemeral range, so that no outgoing connection takes it while its member
    is down."""
    while True:
        port = PORTS.start + _worker * _width + next(_ports) % _width
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
