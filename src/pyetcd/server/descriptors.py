"""Limits connections, so that the log and the database always find a free file descriptor.

Like Go's runtime, the process raises its descriptor limit as far as it may. Like etcd (server/embed/etcd.go),
it reserves some descriptors and refuses to start if none remain for clients. Peer connections get part of the
reserve, plus a sixteenth of the remainder for large clusters.
"""

from __future__ import annotations

import resource
from typing import Final, NamedTuple

RESERVED: Final = 150  # files, sockets to other members, the port for metrics
PEERS: Final = 64  # the peers' share of RESERVED

TOO_LOW: Final = "file descriptor limit of etcd process is too low; please set higher"


class ConnectionLimits(NamedTuple):
    """The maximum numbers of concurrent inbound connections; 0 means unlimited."""

    clients: int
    peers: int


class TooFewDescriptors(Exception):
    """The process's descriptor limit, `limit`, leaves none for clients."""

    def __init__(self, limit: int) -> None:
        super().__init__(TOO_LOW)
        self.limit = limit


def raise_limit() -> int:
    """Raise the soft limit to the hard limit if possible, and return the limit in force."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        except OSError, ValueError:  # some kernels refuse an unlimited soft limit
            return soft
    return hard


def connections(limit: int) -> ConnectionLimits:
    """Divide the descriptors between clients and peers, or raise TooFewDescriptors."""
    if limit == resource.RLIM_INFINITY:
        return ConnectionLimits(0, 0)
    free = limit - RESERVED
    if free < 1:
        raise TooFewDescriptors(limit)
    return ConnectionLimits(clients=free - free // 16, peers=PEERS + free // 16)
