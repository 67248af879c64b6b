"""One candidate at a time runs its work, whatever happens to the others."""

import asyncio
import queue

import pytest

import pyetcd
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until

LONG = 600


def election_of(client, ttl=LONG):
    return client.election("boss", ttl=ttl)


def test_the_leadership_moves_only_after_the_work_has_ended(other, running, witness):
    def work(leadership):
        with witness.at_work("boss", leadership.key):
            terms.put(leadership)
            leadership.wait_lost()
            has_kept_guard.append(bool(other.txn(pyetcd.when(leadership.guard).then(pyetcd.put("k", "")))))
            leadership.check()

    terms, has_kept_guard = queue.Queue(), []
    first = running(election_of, work)
    terms.get(timeout=PATIENCE)
    second, third = running(election_of, work), running(election_of, work)
    until(lambda: other.count("boss/") == 3)
    for candidate in (third, first):
        candidate.stop()
        assert candidate.outcome.result(PATIENCE) is None
    term = terms.get(timeout=PATIENCE)
    assert (has_kept_guard, term.held, second.outcome.done(), other.count("boss/")) == (
        [True],
        True,
        False,
        1,
    )


@pytest.mark.parametrize("mishap", ["lease", "error"])
def test_it_campaigns_again_until_its_work_returns_as_the_leader(running, faults, mishap):
    def work(leadership):
        revisions.append(leadership.revision)
        if len(revisions) == 1:
            if mishap == "error":
                raise pyetcd.OutcomeUnknown("a write of the work")
            faults.end_lease(leadership)

    revisions = []
    running(election_of, work).outcome.result(PATIENCE)
    assert len(revisions) == 2


@only_pyetcd
def test_another_error_is_raised_after_the_handover(other, running):
    assert isinstance(running(election_of, lambda _: 1 / 0).outcome.exception(PATIENCE), ZeroDivisionError)
    assert other.count() == 0


@only_pyetcd
def test_a_stop_before_the_run_is_not_missed(other):
    election = election_of(other)
    election.stop()
    election.run(pytest.fail)
    with pytest.raises(pyetcd.Cancelled):
        election.campaign()


@only_pyetcd
def test_a_leader_that_is_cut_off_stops_before_its_successor_begins(other, running, witness, faults):
    def work(name):
        def lead(leadership):
            with witness.at_work("boss", name):
                leadership.wait_lost()

        return lead

    first = running(lambda client: election_of(client, ttl=1), work("first"))
    until(witness.workers)
    faults.cut_off(first.client)
    second = running(election_of, work("second"))
    until(lambda: witness.workers() == {"boss": "second"})
    faults.reconnect(first.client)
    second.stop()
    until(lambda: witness.workers() == {"boss": "first"})


@only_pyetcd
@pytest.mark.parametrize("ending", ["stop", "cancel"])
def test_a_coroutine_is_cancelled_at_a_loss_and_cleans_up_as_the_leader_at_the_end(
    server, other, faults, ending
):
    async def main():
        async def work(leadership):
            terms.put_nowait(leadership)
            try:
                await asyncio.Future()
            finally:
                await asyncio.sleep(0.01)
                keys_at_cleanup.append(other.exists(leadership.key))

        async with pyetcd.connect_async(server.client_url, timeout=PATIENCE) as client:
            terms, election = asyncio.Queue(), election_of(client)
            run = asyncio.create_task(election.run(work))
            faults.end_lease(await terms.get())
            await terms.get()
            election.stop() if ending == "stop" else run.cancel()
            await asyncio.wait([run])
            assert (run.cancelled(), other.count()) == (ending == "cancel", 0)

    keys_at_cleanup = []
    asyncio.run(asyncio.wait_for(main(), PATIENCE))
    assert keys_at_cleanup == [False, True]
