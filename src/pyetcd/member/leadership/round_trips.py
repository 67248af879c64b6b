"""Times round trips between members, and decides from them whether a leader should be replaced.

A link is *often late* if many round trips take much longer than its quickest one, as when packets are lost or
the other end gets no CPU. Distance makes all of them slow alike, so it does not count.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence

from pyetcd.member.peer.answers import LinkReport
from pyetcd.member.peer.calls import Calls
from pyetcd.store.cluster.members import Member

SURVEY_SECONDS = 3.0
PAUSE_SECONDS = 0.1  # after every second probe; the one that follows an answer finds a starved process awake
LOST_SECONDS = 1.0  # a probe without an answer counts as this long
JITTER_SECONDS = 0.05  # a round trip is late beyond twice the quickest and this,
DISTANCE_SECONDS_MAX = 0.3  # or beyond this
LATE_PROBES = 3  # fewer may be a single pause
LATE_SHARE = 0.25  # of the time
SMOOTH_SHARE = 0.1
SOONER_FACTOR = 4


async def time_round_trips(calls: Calls, member: Member) -> list[float]:
    """Probe a member for SURVEY_SECONDS, and return the seconds that each probe took."""
    clock = asyncio.get_running_loop().time
    end = clock() + SURVEY_SECONDS
    times: list[float] = []
    while (began := clock()) < end:
        is_answered = await calls.answers_probe(member, LOST_SECONDS)
        times.append(min(clock() - began, LOST_SECONDS) if is_answered else LOST_SECONDS)
        if len(times) % 2 == 0:
            await asyncio.sleep(PAUSE_SECONDS)
    return times


def is_often_late(times: Sequence[float]) -> bool:
    """Return whether a link with these round trips is late again and again."""
    delays = _delays(times)
    return len(delays) >= LATE_PROBES and sum(delays) >= LATE_SHARE * SURVEY_SECONDS


def better_leaders(
    leader: int, surveys: Mapping[int, LinkReport], connected: Collection[int], quorum: int
) -> list[int]:
    """Return the followers that would serve the cluster much better than `leader`, the quickest first.

    `surveys` are by follower, and `connected` are the voters that the leader reaches. A quorum must often get
    late answers from the leader. Its successor must be fit, reach those voters too, and reach a quorum of
    working logs smoothly and much sooner than it reaches the leader.
    """
    witnesses = {id: each for id, each in surveys.items() if is_often_late(each.round_trips.get(leader, ()))}
    if len(witnesses) < quorum:
        return []
    hanging = {id for id, each in surveys.items() if each.log_hangs}
    ranked = []
    for id, survey in witnesses.items():
        others = {peer: times for peer, times in survey.round_trips.items() if times and peer != leader}
        reached = {peer for peer, times in others.items() if min(times) < LOST_SECONDS}
        waits = sorted(_usual_wait(others[peer]) for peer in reached - hanging if _is_smooth(others[peer]))
        if survey.why_unfit or not set(connected) <= {id, leader, *reached} or 1 + len(waits) < quorum:
            continue
        for_quorum = max(waits[: quorum - 1], default=0.0)
        if SOONER_FACTOR * for_quorum <= _usual_wait(survey.round_trips[leader]):
            ranked.append((for_quorum, id))
    return [id for _, id in sorted(ranked)]


def _delays(times: Sequence[float]) -> list[float]:
    """Return by how much each late round trip was late."""
    allowed = min(2 * min(times, default=0.0) + JITTER_SECONDS, DISTANCE_SECONDS_MAX)
    return [seconds - allowed for seconds in times if seconds > allowed]


def _is_smooth(times: Sequence[float]) -> bool:
    return sum(_delays(times)) <= SMOOTH_SHARE * SURVEY_SECONDS


def _usual_wait(times: Sequence[float]) -> float:
    """Return the mean round trip, each weighted by its length, because a long one holds up more calls."""
    return sum(seconds * seconds for seconds in times) / (sum(times) or 1.0)
