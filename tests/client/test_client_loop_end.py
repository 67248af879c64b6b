"""What an asyncio program holds while all its tasks are cancelled, and after its event loop has ended."""

import asyncio
import gc
from itertools import count

import pytest

import pyetcd
from pyetcd.client.aio.leases import AsyncLeases
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until_async

pytestmark = only_pyetcd
TTL = 3
TAKE = {
    "lock": lambda client: client.lock("held", ttl=TTL),
    "lease": lambda client: client.lease(TTL),
    "registration": lambda client: client.register("held", "v", ttl=TTL),
}


async def cancel_other_tasks():
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


@pytest.mark.parametrize("kind", TAKE)
def test_renewals_go_on_while_a_cancelled_task_cleans_up(server, other, monkeypatch, kind):
    renew, numbers, renewed, tasks = AsyncLeases._renew, count(), [], []

    async def main():
        async def renew_but_stall_at_first(self, lease, deadline):
            if next(numbers) == 0:
                is_renewing.set()
                await asyncio.Future()
            ttl = await renew(self, lease, deadline)
            renewed.append(lease)
            return ttl

        async def work():
            async with TAKE[kind](pyetcd.connect_async(server.client_url, timeout=PATIENCE)):
                try:
                    await asyncio.Future()
                except asyncio.CancelledError:
                    await until_async(lambda: len(renewed) >= 2)
                    return renewed[0] in other.leases.ids()

        is_renewing = asyncio.Event()
        monkeypatch.setattr(AsyncLeases, "_renew", renew_but_stall_at_first)
        tasks.append(asyncio.create_task(work()))
        await is_renewing.wait()

    asyncio.run(main())
    assert tasks[0].result()
    assert renewed[0] not in other.leases.ids()


def test_a_holder_learns_of_a_deletion_after_its_tasks_were_cancelled(server, other):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            losses = []
            lock = client.lock("held", ttl=TTL, on_lost=losses.append)
            await lock.acquire()
            await cancel_other_tasks()
            assert lock.held
            other.delete(lock.key)
            await until_async(lambda: losses)
            assert [str(each) for each in losses] == ["lock 'held' is lost: its key was deleted"]

    asyncio.run(main())


def test_a_lock_is_lost_with_its_loop_and_leaves_no_task(server, other, caplog):
    client = pyetcd.connect_async(server.client_url, timeout=PATIENCE)
    lock = client.lock("held", ttl=3600)
    asyncio.run(lock.acquire())
    assert asyncio.run(lock.wait_lost(PATIENCE))
    asyncio.run(client.close())
    assert other.count("held/") == 0
    del client, lock
    gc.collect()
    assert not [each for each in caplog.records if each.name == "asyncio"]
