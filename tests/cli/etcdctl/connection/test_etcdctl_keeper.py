"""A lease is renewed in time, also when a member fails. The clock and the members are fakes."""

import sys
import time
from contextlib import suppress
from itertools import count
from threading import Event
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pyetcd.cli.etcdctl.commands.keeper import HeldLease, Keeper
from pyetcd.cli.etcdctl.interrupts import Canceled
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveResponse

TTL = 4
HANG_SECONDS = 10


class Electing:
    """Members that answer the first renewal, and the next one once they have a leader again."""

    has_others = True

    def __init__(self, elected_at):
        self.now = 0.0
        self.answers = [(0.0, TTL), (elected_at, TTL), (elected_at, 0)]
        self.send = self.cancel = self.next_endpoint = lambda *arguments: None

    def stream(self, path, deadline, opening):
        return self

    def wait(self, seconds):
        self.now += seconds

    def recv(self, timeout):
        if self.answers[0][0] > self.now + timeout:
            self.wait(timeout)
            raise TimeoutError
        at, ttl = self.answers.pop(0)
        self.now = max(self.now, at)
        return LeaseKeepAliveResponse(TTL=ttl).SerializeToString()


class FallingSilent(Electing):
    """The first member answers six renewals, and the next member two."""

    def __init__(self):
        super().__init__(0.0)
        self.answers = [(0.0, TTL)] * 6 + [(float("inf"), TTL)]
        self.next_endpoint = lambda: setattr(self, "answers", [(0.0, TTL), (0.0, TTL), (0.0, 0)])


def renewal_times(members, monkeypatch):
    times = []
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: members.now)
        session = SimpleNamespace(client=members, settings=SimpleNamespace(dial_timeout=2.0))
        keeper = Keeper(session, 1, lambda answer: times.append(members.now))
        patch.setattr(keeper._stopped, "wait", members.wait)
        keeper.run()
    return times


@pytest.mark.parametrize(("elected_at", "renewals"), [(2.0, 2), (3.0, 2), (3.7, 2), (3.95, 2), (4.1, 1)])
def test_a_renewal_is_awaited_until_the_ttl_has_passed(elected_at, renewals, monkeypatch):
    assert len(renewal_times(Electing(elected_at), monkeypatch)) == renewals


def test_renewals_come_every_third_of_the_ttl_and_a_silent_member_costs_one(monkeypatch):
    thirds = [at / (TTL / 3) for at in renewal_times(FallingSilent(), monkeypatch)]
    assert thirds == pytest.approx([0, 1, 2, 3, 4, 5, 7, 8])


def test_the_lease_can_be_released_after_a_signal_at_any_point_of_the_wait(monkeypatch):
    """Python may run a signal handler when a function begins, and after one has returned."""
    monkeypatch.setattr("pyetcd.cli.etcdctl.commands.keeper.SLICE_SECONDS", 1e-6)
    monkeypatch.setattr(Keeper, "run", lambda keeper: keeper._stopped.wait())
    for signalled in range(60):
        lease, places = HeldLease(Mock(settings=Mock(dial_timeout=2.0)), TTL), count()

        def signal(frame, event, argument, places=places, signalled=signalled):
            if event in ("call", "c_return") and next(places) == signalled:
                raise Canceled  # which also ends the profiling

        with suppress(Canceled):
            sys.setprofile(signal)
            lease.wait_until_lost()
            pytest.fail("the lease was not lost")
        lease._keeper.stop()
        lease._thread.join(HANG_SECONDS)
        assert not lease._thread.is_alive()


def test_a_release_does_not_wait_for_a_keeper_that_is_logging_in(monkeypatch):
    logged_in = Event()
    monkeypatch.setattr(Keeper, "run", lambda keeper: logged_in.wait(HANG_SECONDS))
    lease = HeldLease(Mock(settings=Mock(dial_timeout=2.0)), TTL)
    lease.let_go()
    assert lease._thread.is_alive()
    logged_in.set()


def test_a_login_may_take_all_the_time_that_the_lease_has_left(monkeypatch):
    members, limits = FallingSilent(), []
    members.stream = lambda path, deadline, opening: limits.append(members.now + opening.left()) or members
    last_before_the_silence = renewal_times(members, monkeypatch)[5]
    assert limits[1] == pytest.approx(last_before_the_silence + TTL)
