"""The peer request that renews several leases. Go etcd lacks it, and responds with 404.

The request has lease IDs, and the response one TTL for each. All are big-endian numbers of eight bytes. A TTL
of 0 means that the lease does not exist.

The leader answers at once, so that no renewal holds up the others. Only with the query `MAY_WAIT`, which
releases before 0.8.0 ignore, does it wait for the outcome of all.
"""

import struct
from collections.abc import Sequence
from typing import Final

LEASE_BATCH: Final = "/pyetcd/leases"
MAY_WAIT: Final = "?wait"
BATCH_MAX: Final = 1024
ASK_AGAIN: Final = -1  # in place of a TTL: this renewal has to wait
ASK_PATIENTLY: Final = -2  # the same, and it waits for a disk


def encode_numbers(numbers: Sequence[int]) -> bytes:
    return struct.pack(f">{len(numbers)}q", *numbers)


def decode_numbers(body: bytes) -> tuple[int, ...] | None:
    """Return None for a body of another form."""
    count, rest = divmod(len(body), 8)
    return None if rest or count > BATCH_MAX else struct.unpack(f">{count}q", body)
