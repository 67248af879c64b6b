"""Opens blocking TCP connections for the tools that speak HTTP or TLS through Python's standard library.

`socket.create_connection` spends its whole timeout on a silent address, and asyncio's needs a loop.
Here the attempts overlap, as in RFC 8305. `native/src/dial/tcp.rs` does the same for gRPC and for peers.
"""

from __future__ import annotations

import os
import selectors
import socket
import time
from contextlib import ExitStack, suppress
from itertools import zip_longest
from typing import Any, Final

ATTEMPT_DELAY_SECONDS: Final = 0.25
"""How long one address of a name may be silent before the next is tried too."""


def connect(host: str, port: int, seconds: float) -> socket.socket:
    """Return a socket, with a timeout of `seconds`, to the first of the host's addresses that accepts.

    Raise TimeoutError if an address is still silent after `seconds`, or else the first OSError.
    """
    untried = _addresses(host, port)
    end = time.monotonic() + seconds
    failures: list[OSError] = []
    with ExitStack() as attempts, selectors.DefaultSelector() as pending:
        while untried or pending.get_map():
            if untried:
                family, address = untried.pop(0)
                try:
                    attempt = attempts.enter_context(socket.socket(family))
                    attempt.setblocking(False)
                    with suppress(BlockingIOError):
                        attempt.connect(address)
                except OSError as error:
                    failures.append(error)
                    continue
                pending.register(attempt, selectors.EVENT_WRITE, attempt)
            left = end - time.monotonic()
            ended = pending.select(min(left, ATTEMPT_DELAY_SECONDS))
            if left <= 0 and not ended:
                raise TimeoutError("timed out")
            for key, _ in ended:
                attempt = pending.unregister(key.fileobj).data
                code = attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if code == 0:
                    connected = socket.socket(fileno=attempt.detach())
                    connected.settimeout(seconds)
                    return connected
                failures.append(OSError(code, os.strerror(code)))
    raise failures[0]


def _addresses(host: str, port: int) -> list[tuple[int, Any]]:
    """Return the host's families and socket addresses. The families alternate, the preferred one first."""
    by_family: dict[int, list[tuple[int, Any]]] = {}
    for family, _, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        by_family.setdefault(family, []).append((family, address))
    return [each for pair in zip_longest(*by_family.values()) for each in pair if each is not None]
