"""Former functions and methods of a member's parts."""

from __future__ import annotations

from collections.abc import Collection

from pyetcd._native import Meta
from pyetcd.member.applying.quota import DEFAULT_BYTES
from pyetcd.member.jobs import Jobs
from pyetcd.member.leasing.leases import Leases
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.response_budget import ResponseBudget


def keys_of(leases: Leases, lease_id: int) -> Collection[bytes]:
    """Return the keys of a lease, or none if there is no such lease."""
    lease = leases.lessor.lookup(lease_id)
    return lease.keys if lease is not None else ()


def is_full_for(jobs: Jobs, meta: Meta) -> bool:
    """Return whether a read must be refused. None is, because reads wait instead."""
    return False


def is_short_only_of_kept(budget: ResponseBudget, meta: Meta) -> bool:
    """Return whether a job may run alone at once."""
    return not budget.pause_seconds(meta)


def overtaken_write(consensus: Consensus) -> int:
    """Return the sequence number of the oldest unfinished write if the other members have committed entries
    that wait for it, and otherwise 0."""
    for append in consensus._appending:
        if append.ready.entries:
            is_overtaken = append.ready.entries[0].index <= consensus.node.committed_index
            return consensus.oldest_write if is_overtaken else 0
    return 0


def limit_bytes(configured: int) -> int | None:
    """The quota in force: None when negative (off), the default at 0."""
    if configured < 0:
        return None
    return configured or DEFAULT_BYTES
