"""Schedules in which a database nears its quota, and the autopilot refuses only what the manual says."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import count

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import LeaseGrantRequest, LeaseGrantResponse, PutRequest, PutResponse
from tests.simulator.schedules.healing import PILOTED, is_alarmed
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of

QUOTA_BYTES = 8 << 20
SMALL, MEDIUM, LARGE = bytes(200), bytes(5000), bytes(50_000)
COMMIT_SECONDS = 0.3
UPKEEP_SECONDS = 3.0  # for a compaction or a defragmentation to make room
REFUSED, THROTTLED = errors.NO_SPACE.message, errors.TOO_MANY_REQUESTS.message


def level(stage: Stage) -> float:
    [machine] = stage.machines
    assert machine.member is not None
    return machine.member.backend.size_in_use_bytes / QUOTA_BYTES


def keys_under(*prefixes: bytes) -> Iterator[bytes]:
    return (b"%b%04d" % (prefix, number) for number in count() for prefix in prefixes)


async def refusal(stage: Stage, key: bytes, value: bytes, lease: int = 0) -> str:
    """Put a key, and return the error or an empty string."""
    request = PutRequest(key=key, value=value, lease=lease)
    return await failure_of(stage.ask(stage.machines[0], KV + "Put", request, PutResponse))


async def fill(stage: Stage, keys: Iterator[bytes], until: float = 1.0) -> float:
    """Put large values up to a level, or until they stay refused. Return the level."""
    while level(stage) < until:
        key, value = next(keys), bytes(stage.around.chance.randrange(50_000, 60_000))
        if await refusal(stage, key, value):
            await asyncio.sleep(UPKEEP_SECONDS)
            if await refusal(stage, key, value):
                break
        await asyncio.sleep(COMMIT_SECONDS)
    assert not is_alarmed(stage)
    return level(stage)


async def rewrites(stage: Stage, key: bytes) -> list[str]:
    """Write 80 kB to a key within one second of the member's clock, and return each put's error."""
    around = stage.machines[0].around
    assert around is not None
    await asyncio.sleep(1.01 - around.loop.time() % 1.0)
    return [await refusal(stage, key, MEDIUM) for _ in range(16)]


async def only_the_growth_of_a_filler_is_refused(stage: Stage) -> None:
    """Older keys then grow until the database is full. The filler, with newer keys, keeps the blame."""
    older = [b"/older/%d" % number for number in range(40)]
    for key in (*older, b"/app/junk/first"):
        assert not await refusal(stage, key, SMALL)
    assert 0.79 < await fill(stage, keys_under(b"/app/junk/")) < 0.85
    assert not await refusal(stage, b"/app/junk/first", 2 * SMALL)
    assert await refusal(stage, b"/app/junk/first", MEDIUM) == REFUSED
    assert not await refusal(stage, b"/app/other", MEDIUM)
    assert 0.85 < await fill(stage, iter(older)) < 0.93
    assert not await refusal(stage, b"/app/small", SMALL)


async def a_prefix_that_has_stopped_growing_is_not_blamed(stage: Stage) -> None:
    """Kubernetes' leases pass even while their parent is to blame."""
    await fill(stage, keys_under(b"/registry/pods/", b"/registry/events/", b"/registry/secrets/"))
    assert await refusal(stage, b"/registry/jobs/a", SMALL) == REFUSED
    assert not await refusal(stage, b"/registry/leases/a", SMALL)
    # Seven of these leave room for one older key among the newest 5%. The latest survey may miss the eighth.
    for number in range(8):
        assert not await refusal(stage, b"/other/%04d" % number, LARGE)
        await asyncio.sleep(COMMIT_SECONDS)
    await asyncio.sleep(UPKEEP_SECONDS)
    assert not await refusal(stage, b"/registry/jobs/a", SMALL)


async def even_growth_is_refused_last_and_spares_locks(stage: Stage) -> None:
    grant = LeaseGrantRequest(TTL=1000)
    lease = await stage.ask(stage.machines[0], "/etcdserverpb.Lease/LeaseGrant", grant, LeaseGrantResponse)
    assert 0.89 < await fill(stage, keys_under(b"/a/", b"/b/", b"/c/")) < 0.93
    assert await refusal(stage, b"/lock", SMALL) == REFUSED
    assert await refusal(stage, b"/lock", MEDIUM, lease.ID) == REFUSED
    assert not await refusal(stage, b"/lock", SMALL, lease.ID)
    assert not await refusal(stage, b"/registry/leases/a", SMALL)


async def history_is_throttled_and_blamed_on_no_prefix(stage: Stage) -> None:
    """The compaction is held back, as by a retention."""
    stage.cluster.let_compact(lambda: 0)
    keys = (b"/busy/%d" % (number % 10) for number in count())
    assert await fill(stage, keys, until=0.805) >= 0.805
    assert not any(await rewrites(stage, b"/busy/new"))
    assert await fill(stage, keys, until=0.86) >= 0.86
    told = await rewrites(stage, b"/busy/new")
    assert (any(told[:12]), told[-1]) == (False, THROTTLED)


SCHEDULES = tuple(
    Schedule(steps, size=1, settings=PILOTED, quotas=(QUOTA_BYTES,))
    for steps in (
        only_the_growth_of_a_filler_is_refused,
        a_prefix_that_has_stopped_growing_is_not_blamed,
        even_growth_is_refused_last_and_spares_locks,
        history_is_throttled_and_blamed_on_no_prefix,
    )
)
