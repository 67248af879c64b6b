"""Leases that end before their time, and what the lessor tells others of a lease."""

from __future__ import annotations

from pyetcd.store.lease.lessor import CHECKPOINT_INTERVAL_SECONDS, NotRenewed
from tests.store.lease.lease_fakes import MIN_TTL, World


def test_a_lease_that_its_client_has_revoked_is_not_due_when_its_time_comes() -> None:
    world = World(checkpoints=True)
    world.promote()
    for lease in (1, 2):
        world.lessor.grant(lease, 2 * CHECKPOINT_INTERVAL_SECONDS)
    world.lessor.revoke(1)
    world.loop.advance(CHECKPOINT_INTERVAL_SECONDS)
    assert [each.ID for each in world.lessor.take_checkpoints(10)] == [2]
    world.loop.advance(CHECKPOINT_INTERVAL_SECONDS)
    assert [lease.id for lease in world.lessor.take_expired(10)] == [2]


def test_ageing_ends_the_leases_that_have_no_more_time_left_and_shortens_the_others() -> None:
    world = World()
    world.promote()
    *_, longest = (world.lessor.grant(lease, ttl) for lease, ttl in ((1, 5), (2, 10), (3, 11)))
    assert sorted(world.lessor.age(10)) == [1, 2]
    assert world.lessor.renew(2) is NotRenewed.EXPIRED
    assert {lease.id for lease in world.lessor.take_expired(10)} == {1, 2}
    assert world.lessor.remaining_seconds(longest) == 1


def test_each_grant_is_reported_with_the_ttl_that_it_got() -> None:
    world, reported = World(), []
    world.lessor.on_grant = reported.append
    world.lessor.grant(1, 60)
    world.lessor.grant(2, 0)
    assert reported == [60, MIN_TTL]
