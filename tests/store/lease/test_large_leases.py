"""Leases with very many keys, and very many leases: nothing is lost, and no step does all the work."""

from __future__ import annotations

from collections.abc import Collection, Generator

import pytest

from pyetcd.base.containers.key_list import KeyList
from pyetcd.base.containers.shards import Shards
from pyetcd.store.lease.deadlines import TICK_LEASES, TICK_SECONDS, Deadlines
from pyetcd.store.lease.lease import MANY_KEYS
from pyetcd.store.lease.lessor import SLICE_LEASES, Held, Job, Lessor
from pyetcd.store.mvcc.answer import finish
from tests.store.lease.lease_fakes import Bucket


class Sliced:
    """A lessor whose background jobs wait in `jobs`, and whose store deletes many keys in a job."""

    def __init__(self) -> None:
        self.jobs: list[Job] = []
        self.deleted: list[bytes] = []
        self.lessor = Lessor(
            Bucket(),
            lambda: 0.0,
            self._delete,
            min_ttl=1,
            checkpoints=False,
            persists_checkpoints=lambda: True,
            background=self.jobs.append,
        )

    def _delete(self, keys: Collection[bytes]) -> Job | None:
        if isinstance(keys, KeyList):
            return self._delete_later(keys)
        self.deleted += keys
        return None

    def _delete_later(self, keys: KeyList) -> Job:
        yield
        self.deleted += keys

    def grant(self, lease: int, keys: int) -> list[bytes]:
        self.lessor.grant(lease, 10)
        attached = [b"%d-%05d" % (lease, number) for number in range(keys)]
        for key in attached:
            self.lessor.attach(lease, key)
        return attached


def steps(job: Generator[None, None, object]) -> int:
    return sum(1 for _ in job)


def test_a_lease_with_up_to_many_keys_is_revoked_in_one_step() -> None:
    sliced = Sliced()
    keys = sliced.grant(1, MANY_KEYS)
    assert sliced.lessor.revoke(1) is None
    assert sliced.deleted == keys


def test_a_lease_with_more_keys_ends_after_they_are_deleted_and_is_freed_in_the_background() -> None:
    sliced = Sliced()
    keys = sliced.grant(1, MANY_KEYS + 1)
    job = sliced.lessor.revoke(1)
    assert job is not None
    next(job)
    assert sliced.lessor.exists(1)
    finish(job)
    assert (sliced.deleted, sliced.lessor.exists(1)) == (keys, False)
    [freeing] = sliced.jobs
    assert steps(freeing)


@pytest.mark.parametrize("replaced", ["leases", "lease_of"])
def test_what_a_snapshot_replaces_is_freed_in_the_background(replaced: str) -> None:
    sliced, old = Sliced(), Held(Shards(), Shards())
    sliced.lessor.replace(old)
    sliced.grant(1, 1)
    sliced.lessor.replace(Held(Shards(), Shards()))
    assert len(getattr(old, replaced)) == 1
    for job in sliced.jobs:
        finish(job)
    assert len(getattr(old, replaced)) == 0


def test_a_list_of_leases_takes_one_step_as_long_as_it_is_one_slice() -> None:
    sliced = Sliced()
    for lease in range(1, SLICE_LEASES + 1):
        sliced.grant(lease, 0)
    assert not steps(sliced.lessor.ids_by_expiry())
    sliced.grant(SLICE_LEASES + 1, 0)
    assert steps(sliced.lessor.ids_by_expiry())


def test_a_full_tick_overflows_into_the_next_and_never_into_an_earlier_one() -> None:
    deadlines = Deadlines()
    ticks = [deadlines.add(10.0, lease) for lease in range(TICK_LEASES + 1)]
    assert {tick * TICK_SECONDS for tick in ticks[:-1]} == {10.0}
    assert ticks[-1] == ticks[0] + 1
