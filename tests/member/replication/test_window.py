"""The window follows the round trip and the rate of a modelled cluster, and never holds a light sender up."""

from __future__ import annotations

from collections import deque
from itertools import count
from random import Random

import pytest

from pyetcd.member.replication.proposal_queue import ProposalQueue, cost_of
from pyetcd.member.replication.window import FULL_SECONDS_BETWEEN_PROBES, LOST_TICKS, WINDOW_BYTES, Window
from pyetcd.raft import Config, ConfState, MemoryStorage, Node, Snapshot, SnapshotMetadata
from tests.support.member.rights import AllRights

MIB = 1 << 20
WIDEST_BYTES = 8 * MIB
SMALL_BYTES = 100
STEP_SECONDS = 0.001
NEAR_SECONDS, FAR_SECONDS = 0.002, 0.09


class Pipeline:
    """A follower's window. Batches pass a bottleneck of `rate` bytes a second in order, and then a delay."""

    def __init__(self, delay_seconds: float, widest_bytes: int = WIDEST_BYTES) -> None:
        storage = MemoryStorage()
        storage.apply_snapshot(Snapshot(SnapshotMetadata(1, 1, ConfState((1, 2, 3)))))
        node = Node(Config(id=1, election_ticks=10, heartbeat_ticks=1, storage=storage, random=Random(1)))
        self.delay_seconds = delay_seconds
        self.rate = 60e6
        self.jitter = 0.0  # the deviation of the delay's logarithm
        self._chance = Random(1)
        self.now = 0.0
        self.window = Window(node, lambda: self.now, widest_bytes)
        self.queue = ProposalQueue(AllRights.judge)
        self.most_used = 0
        self._free_at = 0.0  # the bottleneck
        self._under_way: deque[tuple[float, list[bytes]]] = deque()
        self._ids = count()
        self._steps = count()

    def add(self, sender: int, size: int) -> None:
        self.queue.add(sender, (b"%16d" % next(self._ids)).ljust(size))

    def run(self, seconds: float, large_bytes: int = 100_000, *, has_small: bool = False) -> float:
        """Keep a backlog of large proposals, if `large_bytes` is not 0. Return their bytes a second."""
        self.most_used = moved = 0
        for _ in range(round(seconds / STEP_SECONDS)):
            self.now += STEP_SECONDS
            step = next(self._steps)
            if step % 100 == 0:
                self.window.tick()
            if has_small and step % 10 == 0:
                self.add(2, SMALL_BYTES)
            while large_bytes and self.queue.size_bytes < 2 * WINDOW_BYTES:
                self.add(1, large_bytes)
            moved += self._apply()
            self._propose()
        return moved / seconds

    def _apply(self) -> int:
        moved = 0
        while self._under_way and self._under_way[0][0] <= self.now:
            for data in self._under_way.popleft()[1]:
                self.window.applied(data)
                moved += len(data)
        return moved

    def _propose(self) -> None:
        while batch := self.window.take(self.queue, False):
            self._free_at = max(self._free_at, self.now) + cost_of(batch) / self.rate
            delay_seconds = self.delay_seconds * self._chance.lognormvariate(0, self.jitter)
            self._under_way.append((self._free_at + delay_seconds, batch))
        self.most_used = max(self.most_used, self.window.used_bytes)
        assert SMALL_BYTES not in map(len, self.queue.held_back()), "a light sender waits for room"


def settled(delay_seconds: float, *, has_small: bool = False, widest_bytes: int = WIDEST_BYTES) -> Pipeline:
    pipeline = Pipeline(delay_seconds, widest_bytes)
    pipeline.run(0.3, 0, has_small=True)
    pipeline.run(1.5, has_small=has_small)
    return pipeline


@pytest.mark.parametrize("has_small", [False, True])
def test_distant_members_get_the_rate_of_their_bottleneck(has_small: bool) -> None:
    pipeline = settled(FAR_SECONDS, has_small=has_small)
    assert pipeline.run(8, has_small=has_small) > 0.9 * pipeline.rate > 2 * WINDOW_BYTES / FAR_SECONDS


@pytest.mark.parametrize("widest_bytes", [0, 3 * MIB])
def test_the_window_stays_within_its_share_of_memory(widest_bytes: int) -> None:
    pipeline = settled(FAR_SECONDS, widest_bytes=widest_bytes)
    pipeline.run(1)
    assert 0 <= pipeline.most_used - max(widest_bytes, WINDOW_BYTES) < 101_000


def test_near_members_keep_the_first_size() -> None:
    pipeline = settled(NEAR_SECONDS, has_small=True)
    assert pipeline.run(3 * FULL_SECONDS_BETWEEN_PROBES, has_small=True) > 0.9 * pipeline.rate
    assert pipeline.window.size_bytes == WINDOW_BYTES


def after_a_burst_s_first_trip(rate: float, delay_seconds: float, *, knows_base: bool = True) -> int:
    pipeline = Pipeline(delay_seconds)
    pipeline.rate = rate
    pipeline.run(0.3, 0, has_small=knows_base)
    pipeline.run(delay_seconds + MIB / rate + 0.005, 1_000_000 // 2, has_small=knows_base)
    return pipeline.window.size_bytes


def test_a_burst_between_distant_members_gets_the_whole_window_after_one_trip() -> None:
    assert after_a_burst_s_first_trip(200e6, FAR_SECONDS) == WIDEST_BYTES


@pytest.mark.parametrize(("rate", "delay_seconds"), [(10e6, FAR_SECONDS), (200e6, NEAR_SECONDS)])
def test_a_burst_does_not_widen_the_window_of_a_narrow_or_short_link(
    rate: float, delay_seconds: float
) -> None:
    assert after_a_burst_s_first_trip(rate, delay_seconds) == WINDOW_BYTES


def test_without_a_small_write_a_burst_s_trip_shows_no_rate() -> None:
    assert after_a_burst_s_first_trip(10e6, FAR_SECONDS, knows_base=False) < WIDEST_BYTES


def test_the_window_starts_anew_after_a_pause_and_with_a_new_leader() -> None:
    paused, led_anew = (settled(FAR_SECONDS, has_small=True) for _ in range(2))
    assert paused.window.size_bytes != WINDOW_BYTES
    paused.run(0.1 * LOST_TICKS + 0.5, 0)
    led_anew.window.leadership_changed()
    assert paused.window.size_bytes == led_anew.window.size_bytes == WINDOW_BYTES


def test_a_window_that_is_hardly_used_does_not_grow() -> None:
    pipeline = Pipeline(FAR_SECONDS)
    for _ in range(10):
        pipeline.add(1, 100_000)
        pipeline.run(0.2, 0, has_small=True)
        assert pipeline.window.size_bytes == WINDOW_BYTES


def test_the_window_widens_once_small_writes_have_shown_that_the_disks_are_slow() -> None:
    pipeline = settled(NEAR_SECONDS, has_small=True)
    pipeline.delay_seconds = FAR_SECONDS
    pipeline.run(1, 0, has_small=True)
    pipeline.run(3, has_small=True)
    assert pipeline.run(2, has_small=True) > 0.9 * pipeline.rate


@pytest.mark.parametrize("has_small", [False, True])
def test_the_window_widens_if_the_round_trip_lengthens_during_large_writes(has_small: bool) -> None:
    pipeline = settled(NEAR_SECONDS, has_small=has_small)
    pipeline.delay_seconds = FAR_SECONDS
    pipeline.run(2 * FULL_SECONDS_BETWEEN_PROBES + 2, has_small=has_small)
    assert pipeline.run(4, has_small=has_small) > 0.9 * pipeline.rate


def test_many_light_senders_do_not_pass_for_a_longer_round_trip() -> None:
    pipeline, senders = settled(NEAR_SECONDS, has_small=True), count(3)
    for _ in range(round(4 * FULL_SECONDS_BETWEEN_PROBES / 0.01)):
        while pipeline.queue.size_bytes < WINDOW_BYTES:
            pipeline.add(next(senders), 60_000)
        pipeline.run(0.01, 0)
        assert pipeline.window.size_bytes == WINDOW_BYTES


def test_a_window_that_cannot_grow_loses_no_rate_to_probes() -> None:
    pipeline = settled(FAR_SECONDS, widest_bytes=0)
    for _ in range(round(2 * FULL_SECONDS_BETWEEN_PROBES / 0.01)):
        pipeline.run(0.01)
        assert pipeline.window.used_bytes >= WINDOW_BYTES


@pytest.mark.parametrize("delay_seconds", [0.005, 0.03])
def test_a_disk_whose_syncs_vary_does_not_cost_large_writes_their_rate(delay_seconds: float) -> None:
    adapting, fixed = Pipeline(delay_seconds), Pipeline(delay_seconds, widest_bytes=0)
    adapting.jitter = fixed.jitter = 0.8
    assert adapting.run(10, has_small=True) > 0.8 * fixed.run(10)


def test_a_wide_window_narrows_when_the_disks_recover() -> None:
    pipeline = settled(FAR_SECONDS, has_small=True)
    pipeline.delay_seconds = NEAR_SECONDS
    pipeline.run(12, has_small=True)
    assert pipeline.window.size_bytes == WINDOW_BYTES
