"""Ending a wait from outside, and leaving blocks during an outage."""

from concurrent.futures import ThreadPoolExecutor
from importlib import import_module

import pytest

import pyetcd
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until

pytestmark = only_pyetcd
FOR_EVER = 3600  # a test that waits for such a timeout fails


@pytest.fixture
def pool():
    threads = ThreadPoolExecutor()
    yield threads
    threads.shutdown(wait=False)


@pytest.fixture
def patient(connect, relay, other, monkeypatch):
    """A client whose calls never time out. It has reached the server through the relay."""
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(import_module(f"pyetcd.client.{kind}.connection"), "_CLEANUP_SECONDS", 0)
    client = connect(relay.url, timeout=FOR_EVER, failover_timeout=0.25)
    client.get("k")
    return client


def test_resign_ends_a_campaign_and_a_later_one_can_win(client, other, pool):
    election = client.election("e", ttl=FOR_EVER)
    with other.election("e", ttl=FOR_EVER):
        campaign = pool.submit(election.campaign)
        until(lambda: other.count("e/") == 2)
        election.resign()
        assert isinstance(campaign.exception(PATIENCE), pyetcd.Cancelled)
        until(lambda: other.count("e/") == 1)
    with election:
        assert not election.cancel()
    with pytest.raises(RuntimeError, match="not acquired"):
        election.resign()


def test_a_wait_for_the_holder_of_the_same_object_can_be_ended(client, pool):
    lock = client.lock("job", ttl=FOR_EVER)
    lock.acquire()
    for end, error in ((lock.cancel, pyetcd.Cancelled), (client.close, pyetcd.ClientClosed)):
        waiting = pool.submit(lock.acquire)
        until(lambda: len(lock._queue()) == 2)
        assert lock.held
        end()
        assert isinstance(waiting.exception(PATIENCE), error)


@pytest.mark.parametrize("is_silent", [False, True], ids=["down", "silent"])
def test_waits_can_be_ended_during_an_outage(patient, relay, pool, is_silent):
    relay.silent = is_silent
    relay.cut(down=not is_silent)
    election = patient.election("e")
    leaders = election.observe()
    observing, reading = pool.submit(list, leaders), pool.submit(patient.get, "k")
    campaign = pool.submit(election.campaign)
    until(lambda: relay.accepted > 1)
    until(election.cancel)
    assert isinstance(campaign.exception(PATIENCE), pyetcd.Cancelled)
    getattr(leaders, "close" if isinstance(patient, pyetcd.Client) else "aclose")()
    assert observing.result(PATIENCE) == []
    patient.close()
    assert isinstance(reading.exception(PATIENCE), pyetcd.ClientClosed)


def test_blocks_and_close_share_one_short_wait_in_an_outage(patient, relay):
    with patient, patient.lease(FOR_EVER), patient.election("e", ttl=FOR_EVER):
        with patient.lock("job", ttl=FOR_EVER):
            relay.cut(down=True)
        assert patient._connection.cleanup_deadline().passed()


def test_a_lock_that_was_left_in_an_outage_is_released_after_it(patient, relay, other):
    with patient.lock("job", ttl=FOR_EVER):
        relay.cut(down=True)
    assert other.count() == 1
    relay.down = False
    until(lambda: other.count() == 0)
