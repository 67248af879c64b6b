"""Methods that `Lessor` and `Lease` had in 0.1.0."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.containers.key_list import KeyList
from pyetcd.containers.shards import Shards
from pyetcd.lease.lease import Lease
from pyetcd.lease.lessor import Lessor


def load(lessor: Lessor) -> None:
    """Read the database's leases in one step. Their keys follow with `attach_all`. Raises BadLease."""
    reading = lessor.read(lessor._backend, Shards(), KeyList())
    try:
        while True:
            next(reading)
    except StopIteration as finished:
        lessor.replace(finished.value)


def attach_all(lessor: Lessor, leases: Mapping[bytes, int]) -> None:
    """Attach each key to its lease, unless that is gone."""
    for key, lease in leases.items():
        if lessor.exists(lease):
            lessor.attach(lease, key)


def _left_ttl(lease: Lease) -> int:
    """Return the seconds that the lease lives after a refresh."""
    return int(lease.expiry_from(0.0))


left_ttl = property(_left_ttl)
