"""Shards spread evenly, move seldom, and never have two workers."""

import asyncio
import threading
from collections import Counter

import pytest

import pyetcd
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until, until_async

LONG = 600


@pytest.fixture
def join(running, witness):
    def started(name, count=7, ttl=LONG, cleanup=lambda shard: None):
        def serve(shard):
            with witness.at_work(shard.number, name):
                shard.wait_lost()
                cleanup(shard)

        return running(lambda client: client.shards("orders", count, holder=name, ttl=ttl), serve)

    return started


def spread(witness, **shares):
    until(lambda: Counter(witness.workers().values()) == shares, details=witness.workers)


def test_only_as_many_shards_move_as_an_even_spread_needs(join, witness, other):
    first = join("a")
    spread(witness, a=7)
    join("b")
    spread(witness, a=4, b=3)
    join("c")
    spread(witness, a=3, b=2, c=2)
    first.stop()
    first.outcome.result(PATIENCE)
    spread(witness, b=4, c=3)
    assert len(witness.begun) == 7 + 3 + 2 + 3


@only_pyetcd
def test_a_shard_stays_until_its_work_has_ended(join, witness, other):
    def cleanup(shard):
        leaving.append(shard)
        may_end.wait(PATIENCE)

    leaving, may_end = [], threading.Event()
    join("a", 2, cleanup=cleanup)
    spread(witness, a=2)
    join("b", 2)
    (shard,) = until(lambda: leaving)
    assert not shard.held
    assert other.txn(pyetcd.when(shard.guard).then(pyetcd.put("offset", "saved")))
    assert witness.workers()[shard.number] == "a"
    may_end.set()
    spread(witness, a=1, b=1)


@only_pyetcd
def test_a_worker_that_is_cut_off_loses_its_shards_and_gets_its_share_back(join, witness, faults):
    join("a", 2)
    spread(witness, a=2)
    second = join("b", 2, ttl=1)
    spread(witness, a=1, b=1)
    faults.cut_off(second.client)
    spread(witness, a=2)
    faults.reconnect(second.client)
    spread(witness, a=1, b=1)


@only_pyetcd
def test_a_copy_of_a_workers_key_without_its_lease_gets_no_share(join, witness, other):
    other.put("orders/workers/copied", "2")
    join("a", 2)
    spread(witness, a=2)


@only_pyetcd
def test_a_worker_with_another_count_is_refused(join, witness):
    join("a", 2)
    spread(witness, a=2)
    with pytest.raises(pyetcd.Conflict, match="in use with count 2, not 3"):
        join("b", 3).outcome.result(PATIENCE)
    spread(witness, a=2)


@only_pyetcd
def test_an_error_of_the_work_is_raised_after_all_shards_are_given_up(running, other):
    worker = running(
        lambda client: client.shards("orders", 3), lambda each: 1 / each.number and each.wait_lost()
    )
    assert isinstance(worker.outcome.exception(PATIENCE), ZeroDivisionError)
    assert other.list() == []


@pytest.mark.parametrize("server", ["pyetcd", "etcd3.5"], indirect=True)
def test_coroutines_are_cancelled_before_their_shards_move(server, other, witness, faults):
    async def main():
        def join(name):
            async def serve(shard):
                shards[shard.number] = shard
                with witness.at_work(shard.number, name):
                    try:
                        await asyncio.Future()
                    finally:
                        await asyncio.sleep(0.05)

            return asyncio.create_task(client.shards("orders", 4, ttl=LONG).run(serve))

        async def spread(**shares):
            await until_async(lambda: Counter(witness.workers().values()) == shares)

        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            shards, first = {}, join("a")
            await spread(a=4)
            faults.end_lease(lost := shards[0])
            await until_async(lambda: shards[0] is not lost)
            second = join("b")
            await spread(a=2, b=2)
            for run, shares in ((first, {"b": 4}), (second, {})):
                run.cancel()
                await asyncio.wait([run])
                await spread(**shares)
            assert other.list() == []

    asyncio.run(main())
