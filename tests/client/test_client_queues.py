"""A queue's jobs are claimed in order, by one worker at a time, and none is lost or doubled."""

import asyncio
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import pyetcd
from pyetcd import missing, put, when
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.watch_stream import Subscription
from pyetcd.client.blocking.queue_worker import Worker
from tests.client.client_harness import PATIENCE, backed_up, only_pyetcd
from tests.support.waiting import until, until_async

LONG = 600


def queue_of(client, **options):
    return client.queue("q", **{"ttl": LONG} | options)


def test_jobs_come_in_the_order_of_their_puts_and_an_id_makes_one(client, other):
    queue, done = queue_of(client), []
    for producer, name in zip((queue, queue_of(other)) * 3, "zamzbz", strict=True):
        assert producer.put(name.upper(), id=name) == name
    assert queue.count() == 4
    for job in queue.claims(timeout=0):
        with job:
            queue.put("again", id=job.id)
            done.append((job.id, job.text, job.attempt))
    queue.put("after its end", id="a")
    assert (done, queue.count()) == ([(name, name.upper(), 1) for name in "zamb"], 0)


def test_finished_jobs_leave_only_ids_that_expire(client, other, faults):
    queue = queue_of(client, remember=LONG)
    for _ in range(2):
        for name in "ab":
            queue.put("body", id=name)
            queue.claim(0).finish()
        (lease,) = {item.lease for item in other.list()}
        assert LONG <= other.leases.info(lease).granted_ttl <= 1.1 * LONG
        faults.end_lease(lease)
        assert other.list() == []


def test_a_job_outlasts_its_worker_whose_writes_are_fenced(client, other, faults):
    queue = queue_of(client)
    for name in "ab":
        queue.put("", id=name)
    first = queue.claim(0)
    assert other.txn(when(first.guard).then(put("result", "first")))
    faults.end_lease(first)
    second = queue_of(other).claim(0)
    assert (second.id, second.attempt, second.revision > first.revision) == ("a", 2, True)
    assert (first.held, first.wait_lost(0), bool(other.txn(when(first.guard).then(put("k", ""))))) == (
        False,
        True,
        False,
    )
    with pytest.raises(pyetcd.LockLost, match="job 'a' of queue 'q' is lost"):
        first.finish(put("result", "late"))
    second.finish(put("result", "second"))
    assert (other.get("result").version, queue.count()) == (2, 1)


def test_a_job_that_fails_or_kills_too_often_is_set_aside(client, faults):
    queue = queue_of(client, attempts=2)
    for name in ("raises", "kills", "good"):
        queue.put(name.upper(), id=name)
    with suppress(KeyboardInterrupt), queue.claim(0):  # which counts as no attempt
        raise KeyboardInterrupt
    for _ in range(2):
        with suppress(ValueError), queue.claim(0):
            raise ValueError("bad")
    for _ in range(2):
        faults.end_lease(queue.claim(0))
    assert queue.claim(0).id == "good"
    kills, raises = queue.failed()
    assert (raises, kills[:2]) == (("raises", b"RAISES", "ValueError('bad')"), ("kills", b"KILLS"))
    queue.put("known", id="kills")
    assert queue.claim(0) is None
    assert [queue.retry("raises"), queue.retry("raises"), queue.discard("kills")] == [True, False, True]
    job = queue.claim(0)
    assert (job.text, job.attempt, queue.failed(), client.exists("q/ids/kills")) == ("RAISES", 1, [], False)


@pytest.mark.parametrize("write", range(4), ids=["put", "ask", "claim", "finish"])
def test_a_lost_answer_neither_loses_nor_doubles_a_job(client, other, faults, write):
    queue = queue_of(client, attempts=1)
    faults.lose_next_answer(client, after=write)
    queue.put("body")
    job = queue.claim(PATIENCE)
    job.finish(put("result", job.text))
    assert client._connection.on_reply is None, "no answer was lost"
    assert (job.attempt, other.get("result").version, queue.claim(0), queue.failed()) == (1, 1, None, [])


@only_pyetcd
def test_a_claim_outlasts_the_end_of_the_last_jobs_lease(client, other):
    queue = queue_of(client)
    for name in "ab":
        queue.put("", id=name)
    with queue.claim(0) as job:
        pass
    other.leases.revoke(job.lease)
    assert queue.claim(0).id == "b"


@only_pyetcd
def test_a_put_depends_on_its_conditions(client, other):
    queue = queue_of(client)
    queue.put("", missing("k"), id="a")
    other.put("k", "")
    with pytest.raises(pyetcd.ConditionFailed):
        queue.put("", missing("k"), id="b")
    assert queue.count() == 1


@only_pyetcd
def test_work_that_a_loss_has_cut_short_is_not_finished_although_the_server_has_the_claim(other):
    queue = queue_of(other)
    queue.put("")
    job = queue.claim(0)
    job._worker._expires_at = 0  # as after a pause, during which the cluster has restarted
    with pytest.raises(pyetcd.LockLost), job:
        pass
    assert queue.claim(PATIENCE).attempt == 2


@only_pyetcd
def test_finishing_waits_for_a_cluster_that_is_away(client, other, faults, caplog):
    queue = queue_of(client)
    queue.put("")
    job = queue.claim(0)
    client.config.timeout = 0.05
    queue.put("", id="next", timeout=PATIENCE)
    faults.cut_off(client)
    with ThreadPoolExecutor() as pool:
        finishing = pool.submit(job.finish)
        with pytest.raises(TimeoutError):
            finishing.result(0.2)
        client.config.timeout = PATIENCE
        faults.reconnect(client)
        finishing.result(PATIENCE)
    assert queue.count() == 1


@only_pyetcd
def test_a_claim_that_a_restore_has_undone_is_fenced_and_noticed(server, other, tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.client.blocking.leases.RENEWALS_PER_TTL", LONG * 10)
    queue = queue_of(other)
    queue.put("")
    lease = Worker(queue._crew)  # so that the backup has it
    restore = backed_up(server, tmp_path)
    lease.rest()
    other.get("k")
    first = queue.claim(PATIENCE)
    restore()
    other.get("k")
    second = queue_of(other).claim(PATIENCE)
    assert second.revision == first.revision
    assert not other.txn(when(first.guard).then(put("k", "")))
    assert (first.wait_lost(PATIENCE), second.held) == (True, True)


@only_pyetcd
def test_a_claim_that_a_restore_has_brought_back_does_not_stay_with_its_worker(server, other, tmp_path):
    queue = queue_of(other)
    queue.put("", id="a")
    job = queue.claim(0)
    restore = backed_up(server, tmp_path)
    job.finish()
    restore()
    other.get("k")
    assert queue.claim(0).attempt == 2


def test_copies_of_keys_without_their_leases_hold_no_job_back_in_silence(client, other, faults):
    queue = queue_of(client)
    for name in "ab":
        queue.put("", id=name)
    other.put("q/workers/copied", "")
    job = queue.claim(0)
    assert job.id == "a"
    (claim,) = other.list("q/claims/")
    faults.end_lease(job)
    other.put(claim.key, claim.value)
    with pytest.raises(pyetcd.Conflict, match=claim.key_text):
        queue.claim(0)
    other.delete(claim.key)
    assert queue.claim(0).id == "a"


@only_pyetcd
@pytest.mark.parametrize("ending", [SystemExit, asyncio.CancelledError])
def test_a_job_that_ends_its_workers_with_no_ordinary_exception_is_set_aside(server, other, ending):
    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            with suppress(ending):
                async with await queue_of(client, attempts=1).claim(0):
                    raise ending

    queue_of(other).put("", id="a")
    asyncio.run(main())
    assert [job.id for job in queue_of(other).failed()] == ["a"]


@only_pyetcd
def test_cancelling_a_worker_costs_its_job_no_attempt(server, other):
    async def work(job):
        asyncio.current_task().cancel()
        await asyncio.Future()

    async def main():
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            await asyncio.wait([asyncio.create_task(queue_of(client).run(work))])

    queue_of(other).put("")
    asyncio.run(main())
    assert queue_of(other).claim(0).attempt == 1


def test_workers_do_each_job_once_and_one_at_a_time(other, running, witness, faults):
    def work(job):
        with witness.at_work(job.id, job.attempt):
            if job.attempt == 1 and job.id in ("3", "17"):
                raise ValueError("the first attempt fails")
            faults.lose_next_answer(workers[int(job.id) % 4].client)
        job.finish(put(f"done/{job.id}", ""))

    workers = [running(queue_of, work) for _ in range(4)]
    until(lambda: other.count("q/workers/") == 4)
    for number in range(24):
        queue_of(other).put("", id=str(number))
    until(lambda: queue_of(other).count() == 0)
    for worker in workers:
        worker.stop()
        worker.outcome.result(PATIENCE)
    assert Counter(job for job, _ in witness.begun) == Counter([*map(str, range(24)), "3", "17"])
    assert [item.version for item in other.list("done/")] == [1] * 24
    assert other.count("q/") == other.count("q/ids/") == 24


@only_pyetcd
def test_an_idle_worker_that_has_died_neither_stops_nor_reorders_the_jobs(other, running, monkeypatch):
    monkeypatch.setattr("pyetcd.client.blocking.queue_worker.RENEWALS_PER_TTL", LONG * 10)
    other.put("q/workers/dead", "", ttl=LONG)
    done = []
    running(queue_of, lambda job: done.append(job.id))
    until(lambda: other.count("q/workers/") == 2)
    for name in "abc":
        queue_of(other).put("", id=name)
    until(lambda: len(done) == 3)
    assert done == list("abc")


@only_pyetcd
def test_a_stopped_worker_finishes_its_job_and_takes_no_other(other, running):
    has_begun, may_end = threading.Event(), threading.Event()
    for name in "ab":
        queue_of(other).put("", id=name)
    worker = running(queue_of, lambda job: has_begun.set() or may_end.wait(PATIENCE))
    assert has_begun.wait(PATIENCE)
    worker.stop()
    may_end.set()
    worker.outcome.result(PATIENCE)
    job = queue_of(other).claim(0)
    assert (job.id, job.attempt) == ("b", 1)


@only_pyetcd
def test_closing_the_client_leaves_a_claimed_job_to_its_worker(client, other):
    queue_of(other).put("")
    job = queue_of(client).claim(0)
    client.close()
    assert (job.held, queue_of(other).claim(0)) == (False, None)


@only_pyetcd
def test_a_coroutine_is_cancelled_when_its_job_is_lost(server, other, faults):
    async def work(job):
        attempts.append(job.attempt)
        if job.attempt == 1:
            faults.end_lease(job)
            await asyncio.Future()
        await job.finish()
        await asyncio.sleep(0.01)
        queue.stop()

    client, attempts = pyetcd.connect_async(server.client_url, timeout=PATIENCE), []
    queue = queue_of(client)
    queue_of(other).put("")

    async def main():
        async with client:
            await asyncio.wait_for(queue.run(work), PATIENCE)

    asyncio.run(main())
    assert (attempts, queue_of(other).count()) == ([1, 2], 0)


@only_pyetcd
@pytest.mark.parametrize("has_backlog", [True, False])
def test_a_job_takes_about_as_many_requests_with_many_workers(server, other, monkeypatch, has_backlog):
    for owner, name in ((Connection, "call"), (Subscription, "__init__")):
        method = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *given, method=method: requests.append(1) or method(*given))

    async def measure(workers, jobs=40):
        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            queue, done = client.queue(f"q{workers}", ttl=LONG), []
            runs = asyncio.gather(*[queue.run(done.append) for _ in range(workers)])
            await until_async(lambda: other.count(f"q{workers}/workers/") == workers, pause_seconds=0.02)
            requests.clear()
            if has_backlog:
                await asyncio.gather(*[queue.put("") for _ in range(jobs)])
            while len(done) < jobs:
                count = len(done)
                if not has_backlog:
                    await queue.put("")
                await until_async(lambda count=count: len(done) > count)
            needed = len(requests) / jobs
            queue.stop()
            await runs
            return needed

    requests = []
    assert asyncio.run(measure(16)) <= 2 * asyncio.run(measure(2))
