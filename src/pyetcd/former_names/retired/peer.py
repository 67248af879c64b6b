"""What `peer.entries` and `Transport` had in 0.1.0."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.peer.transport import Transport
from pyetcd.raft.codec import entry_head
from pyetcd.raft.types import Entry


def add_framed(parts: list[bytes], entries: Sequence[Entry]) -> None:
    """Append each entry's length (8 bytes, big-endian) and encoding to `parts`, without copying its data."""
    for entry in entries:
        parts += (entry.size.to_bytes(8, "big") + entry_head(entry), entry.data)


def active_peers(transport: Transport) -> int:
    """Return the number of peers that are reachable."""
    return sum(peer.link.status.active for peer in transport._peers.values())
