"""Schedules that test the continuous archive under faults."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock

from pyetcd.config.server_config import ArchiveConfig
from pyetcd.server.archive import inspection, patience
from pyetcd.server.archive.archiver import CONFIRM_SECONDS
from pyetcd.server.archive.catalog import find
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import Timeline, timeline_name
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.replay import Wish
from pyetcd.server.archive.times import shown
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.incarnation import UNKNOWN
from pyetcd.store.mvcc.answer import finish
from tests.simulator.checks.archive_history import NEAREST, check_outcomes
from tests.simulator.loads.base_requests import BaseRequests
from tests.simulator.schedules.healing import votes_anew
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine
from tests.support.panics import panic

INTERVAL = 1.0
CONFIG = ArchiveConfig("simulated", INTERVAL)
DAY = 86400.0


def report(machine: Machine) -> dict[str, Any]:
    assert machine.member is not None
    assert machine.member.archive is not None
    return machine.member.archive.report()


def now_ms(stage: Stage) -> int:
    return int(stage.around.unix_time() * 1000)


async def write(stage: Stage, machine: Machine, count: int = 10, size: int = 10) -> int:
    """Make ten puts a second, none of which may be delayed. Return the last revision."""
    for number in range(count):
        revision = await stage.put(machine, b"key%d" % (number % 7), bytes(size), seconds=0.2)
        await asyncio.sleep(0.1)
    return revision


async def archived(stage: Stage, revision: int = 1, seconds: float = 8 * INTERVAL) -> None:
    def is_there() -> bool:
        return any(window.end.revision >= revision for window in stage.cluster.archive.windows())

    await stage.until(is_there, f"revision {revision} is not archived", seconds, step=0.1)


async def check(stage: Stage, machine: Machine, gaps: int = 0) -> None:
    """Check that one timeline has everything but `gaps`, and that restores have the member's hashes."""
    assert machine.member is not None
    live, store = machine.member.store, stage.cluster.archive
    await archived(stage, live.revision)
    assert len(store.catalogs()) == 1
    assert len(store.windows()) == gaps + 1
    check_outcomes(store.catalogs())
    for window in store.windows():
        first, last = window.start.revision, window.end.revision
        for revision in (first, (first + last) // 2, last):
            assert store.restore(Wish(revision)) == (revision, finish(live.hash_kv(revision)).hash)


def refusal(stage: Stage, wish: Wish) -> str:
    try:
        stage.cluster.archive.restore(wish)
    except ArchiveError as error:
        return str(error)
    raise AssertionError(f"{wish} is not refused")


async def restart(stage: Stage, machine: Machine, config: ArchiveConfig) -> None:
    machine.stop()
    await stage.until(lambda: not machine.is_up, "it does not stop")
    stage.cluster.settings["archive"] = config
    stage.start_again(machine)
    await stage.serves()


async def archive_of_a_killed_member(stage: Stage) -> None:
    """A kill loses at most one interval, and the restart makes up for that. A stop loses nothing."""
    [machine] = stage.machines
    await archived(stage)
    for count in (13, 19, 26):
        last = await write(stage, machine, count)
        machine.lose_power()
        [window] = stage.cluster.archive.windows()
        assert last - 10 * INTERVAL <= window.end.revision < last
        stage.start_again(machine)
        await stage.serves()
    await check(stage, machine)
    last = await stage.put(machine, b"last")
    machine.stop()
    await stage.until(lambda: not machine.is_up, "it does not stop")
    assert stage.cluster.archive.restore(Wish())[0] == last


async def archive_of_a_member_killed_after_a_snapshot(stage: Stage) -> None:
    """The log keeps what the archive lacks, but only within the bound."""
    store, [machine] = stage.cluster.archive, stage.machines
    await archived(stage)
    for store.is_missing in (False, True):
        await write(stage, machine, 19)
        machine.lose_power()
        stage.start_again(machine)
        await stage.serves()
        store.is_missing = False
        await check(stage, machine)
    assert machine.member is not None
    for store.is_missing in (False, True):
        index = machine.member.applied_index
        await write(stage, machine, 30, 3000)
        assert machine.member.retention.snapshot_index > index + 15


async def archive_of_a_member_with_a_long_log(stage: Stage) -> None:
    """A restart continues the timeline even if the log is larger than the bound."""
    [machine] = stage.machines
    await archived(stage)
    await write(stage, machine, 30, 2000)
    stage.cluster.archive.latency = lambda machine: 0.5
    await restart(stage, machine, stage.cluster.settings["archive"])
    await write(stage, machine)
    await check(stage, machine)


async def archive_of_the_time_before_a_restart(stage: Stage) -> None:
    """A restore to a time never lacks a write that was acknowledged before it."""
    store, [machine] = stage.cluster.archive, stage.machines
    await archived(stage)
    for is_killed in (True, False):
        last = await write(stage, machine, 15)
        (machine.kill if is_killed else machine.stop)()
        await asyncio.sleep(10.0)
        wish = Wish(unix_ms=now_ms(stage) - 5000)
        stage.start_again(machine)
        await stage.serves()
        await archived(stage, await write(stage, machine))
        if is_killed:
            assert "is unknown" in refusal(stage, wish)
            assert f" and revision {last} at " in refusal(stage, wish)
        else:
            assert store.restore(wish)[0] == last


async def archive_whose_writer_dies_within_an_object(stage: Stage) -> None:
    """The next leader recognises the half-written object, leaves it alone, and loses nothing."""
    store = stage.cluster.archive
    await archived(stage)
    for suffix in (".segment", ".000001.part", ".base"):
        leader = await stage.leader()
        await write(stage, leader, 25)
        await stage.put(leader, b"unarchived")
        store.kills = lambda name, suffix=suffix: name.endswith(suffix)
        await stage.until(lambda leader=leader: not leader.is_up, "the leader does not write")
        before = dict(store.objects)
        successor = await stage.leader(*stage.others(leader))
        await write(stage, successor)
        await check(stage, successor)
        assert before.items() <= store.objects.items()
        stage.start_again(leader)
        await stage.serves()


async def archive_with_two_leaders(stage: Stage) -> None:
    """A deposed leader's write arrives late. While cut off, it does not claim that nothing has changed."""
    store, old = stage.cluster.archive, await stage.leader()
    await archived(stage)
    await stage.put(old, b"unarchived")
    slow_from = stage.world.now + INTERVAL  # it reads the tip at once, and writes after its successor
    store.latency = lambda machine: 6.0 if machine is old and 0 < stage.world.now - slow_from < 2 else 0.0
    links = stage.cut_off(old)
    new = await stage.leader(*stage.others(old))
    await write(stage, new, 70)
    assert store.conflicts
    stage.heal(old, links)
    await check(stage, new)
    await asyncio.sleep(5.0)

    old = await stage.leader()
    store.latency = lambda machine: 0.0 if machine is old else 8.0
    stage.cut_off(old)
    revision = await stage.put(await stage.leader(*stage.others(old)), b"unseen")
    moment = now_ms(stage) + 200
    await asyncio.sleep(4.0)
    assert "outside the archive's window" in refusal(stage, Wish(unix_ms=moment))
    store.latency = lambda machine: 0.0
    await archived(stage, revision, 20.0)
    assert store.restore(Wish(unix_ms=moment))[0] == revision


async def archive_written_by_followers(stage: Stage) -> None:
    """With `--archive-from=follower` the leader writes only if no follower can."""
    leader = await stage.leader()
    await archived(stage)
    await write(stage, leader, 30)
    assert report(leader)["state"] == "standby"
    assert sorted(report(each)["state"] for each in stage.others(leader)) == ["archiving", "standby"]
    for follower in stage.others(leader):
        await restart(stage, follower, ArchiveConfig())
    await write(stage, leader, 40)
    assert report(leader)["state"] == "archiving"
    await check(stage, leader)


async def archive_in_a_failing_store(stage: Stage) -> None:
    """A slow, missing or full store delays no put. Within the bound nothing is lost; beyond it is a gap."""
    store, leader = stage.cluster.archive, await stage.leader()
    await archived(stage)
    faults = {"is_full": True, "is_missing": True, "latency": lambda machine: 18.0}
    for gaps, (name, fault) in enumerate(faults.items()):
        sound = getattr(store, name)
        for count, size in ((20, 10), (20, 5000)):
            setattr(store, name, fault)
            last = await write(stage, leader, count, size)
            moment = now_ms(stage) - 500
            await stage.until(lambda: not report(leader)["healthy"], "the trouble is not reported")
            assert report(leader)["behind_revisions"] >= count - 1
            assert all(report(each)["pending_bytes"] <= 30_000 for each in stage.machines)
            setattr(store, name, sound)
            await archived(stage, last, 20.0)
            await check(stage, leader, gaps + (size > 10))
            await asyncio.sleep(2 * INTERVAL)
        before, after = store.windows()[-2].end, store.windows()[-1].start
        for wish in (Wish(last - 5), Wish(unix_ms=moment)):
            assert refusal(stage, wish).endswith(
                f"the nearest moments are revision {before.revision} at {shown(before.unix_ms)} "
                f"and revision {last} at {shown(after.unix_ms)}"
            )
    assert sum("the archive has a gap" in line for line in stage.cluster.journal.story()) == 3


async def archive_whose_base_hangs(stage: Stage) -> None:
    """A hanging upload lets go of the database before the quota is reached. It does not block a stop."""
    store, [machine] = stage.cluster.archive, stage.machines
    assert machine.member is not None
    backend = machine.member.backend
    await archived(stage)
    await write(stage, machine, 7, 80_000)
    store.latency = lambda machine: 15.0 if backend.open_read_transactions > 1 else 0.0
    await stage.until(lambda: backend.open_read_transactions > 1, "no base begins")
    for number in range(21):
        await stage.compact(machine, await stage.put(machine, b"key%d" % (number % 7), bytes(80_000)))
        await asyncio.sleep(0.3)
    assert not machine.member.alarm_names()
    store.latency = lambda machine: 0.0
    await stage.until(lambda: "gave up" in report(machine)["last_error"], "it is not reported")
    await stage.until(lambda: report(machine)["healthy"], "no base follows")
    store.latency = lambda machine: DAY
    machine.stop()
    await stage.until(lambda: not machine.is_up, "the store blocks the stop", 10.0)


def _parts(stage: Stage) -> list[str]:
    return [name for name in stage.cluster.archive.objects if name.endswith(".part")]


async def _throttle_a_base(stage: Stage, machine: Machine) -> list[str]:
    """Ask for a base, and throttle everything once it has two parts. Return their names."""
    store = stage.cluster.archive
    await archived(stage, await write(stage, machine, 7, 20_000))
    before = _parts(stage)
    store.throttles = lambda: len(_parts(stage)) >= len(before) + 2
    assert machine.member is not None
    assert machine.member.archive is not None
    machine.member.archive.request_base()
    await stage.until(store.throttles, "no base begins")
    store.throttles = lambda: True
    return _parts(stage)[len(before) :]


async def archive_whose_base_is_throttled(stage: Stage) -> None:
    """A base keeps its parts through two minutes of throttling, which delays no put and no new leader."""
    store, old = stage.cluster.archive, await stage.leader()
    begun = await _throttle_a_base(stage, old)
    await write(stage, old, 20)
    assert (report(old)["state"], report(old)["last_error_may_pass"]) == ("failing", True)
    links = stage.cut_off(old)
    new = await stage.leader(*stage.others(old))
    stage.heal(old, links)
    for _ in range(12):
        await asyncio.sleep(9.0)
        await write(stage, new)
    store.throttles = lambda: False
    await stage.until(lambda: not report(old)["base_pending"] and _all_healthy(stage), "no base", 30.0)
    assert begun[0].replace(".000000.part", ".base") in store.objects
    assert [store.writes[name] for name in begun] == [1, 1]
    await check(stage, new)


async def archive_whose_base_is_throttled_for_good(stage: Stage) -> None:
    """A base that cannot go on lets go of the database in the end. One that waits does not delay a stop."""
    store, [machine] = stage.cluster.archive, stage.machines
    assert machine.member is not None
    backend = machine.member.backend
    with mock.patch.object(patience, "PATIENCE_SECONDS", 30.0):
        await _throttle_a_base(stage, machine)
        await asyncio.sleep(29.0)
        assert backend.open_read_transactions > 1
        await stage.until(lambda: backend.open_read_transactions == 1, "it does not give up", 20.0)
    store.throttles = lambda: False
    await stage.until(lambda: not report(machine)["base_pending"], "no base follows")
    await _throttle_a_base(stage, machine)
    await asyncio.sleep(20.0)
    machine.stop()
    await stage.until(lambda: not machine.is_up, "the wait delays the stop", 1.0)


async def archive_whose_answers_are_lost(stage: Stage) -> None:
    """Writes meet their own objects, or are stored but fail. No base is discarded, and expiry goes on."""
    store, leader = stage.cluster.archive, await stage.leader()
    await archived(stage)
    store.repeats = lambda name: True
    await write(stage, leader, 100, 2000)
    assert not any(report(each)["last_error"] for each in stage.machines)
    chance = Random(1)
    store.loses_answer = lambda name: chance.random() < 0.3
    store.throttles = lambda: chance.random() < 0.02
    await write(stage, leader, 600, 100)
    store.loses_answer = store.throttles = lambda *name: False
    await archived(stage, await write(stage, leader))
    await stage.until(lambda: _all_healthy(stage), "the trouble is still reported")
    await stage.until(lambda: not report(leader)["base_pending"], "a base is not complete")
    begun = {name.partition(".")[0] for name in store.writes if name.endswith(".part")}
    assert len(begun) > 3
    assert all(store.writes[f"{name}.base"] for name in begun)
    assert store.windows()[0].start.revision > 100
    await check(stage, leader)


async def archive_on_a_full_disk(stage: Stage) -> None:
    """A leader whose own disk fills ends, and its successor archives what it had not."""
    leader = await stage.leader()
    await archived(stage)
    await write(stage, leader, 15)
    leader.disk.is_full = True
    await failure_of(stage.put(leader, b"large", bytes(200_000), seconds=2.0))
    successor = await stage.leader(*stage.others(leader))
    await write(stage, successor)
    await check(stage, successor)


async def archive_under_a_jumping_clock(stage: Stage) -> None:
    """Jumps lose no revision and expire nothing. A time that a clock passed twice is refused."""
    store, [machine] = stage.cluster.archive, stage.machines
    await archived(stage)
    early, early_ms = await write(stage, machine, 20), now_ms(stage) - 50
    await write(stage, machine, 60)
    twice_ms = now_ms(stage) - 1000
    for error in (-4.0, 365 * DAY, 730 * DAY, -365 * DAY, 0.0):
        machine.clock_error_seconds = error
        await write(stage, machine, 45)
        if error == -4.0:
            assert store.restore(Wish(unix_ms=early_ms))[0] == early
            assert "a clock was set back" in refusal(stage, Wish(unix_ms=twice_ms))
    late, late_ms = await write(stage, machine), now_ms(stage) - 50
    await write(stage, machine)
    await check(stage, machine)
    assert store.windows()[0].start.revision == 1
    for unix_ms, twice in ((early_ms, f"at revisions {early} and "), (late_ms, f" and {late};")):
        said = refusal(stage, Wish(unix_ms=unix_ms))
        assert twice in said or "is unknown" in said  # a jump ahead may look like a pause


async def archive_that_expires(stage: Stage) -> None:
    """The oldest promised moment can always be restored, and older objects go. A member that starts empty
    leaves the old timeline alone until its own covers the retention."""
    store, [machine] = stage.cluster.archive, stage.machines
    await archived(stage)
    await write(stage, machine, 100)
    for _ in range(12):
        last = await write(stage, machine, 13)
        assert last - 100 <= store.restore(Wish(unix_ms=now_ms(stage) - 10_000))[0] <= last - 90
    assert now_ms(stage) - store.windows()[0].start.unix_ms < 22_000
    machine.kill()
    machine.empty()
    await asyncio.sleep(30.0)
    stage.start_again(machine)
    await asyncio.sleep(9.0)
    assert [window.end.revision > 1 for window in store.windows()] == [True, False]
    await asyncio.sleep(15.0)
    assert [catalog.timeline.serial for catalog in store.catalogs()] == [2]


async def archive_that_was_emptied(stage: Stage) -> None:
    """Members notice that the archive is gone, and start one new timeline with a base."""
    leader = await stage.leader()
    await archived(stage, await write(stage, leader))
    stage.cluster.archive.objects.clear()
    await write(stage, leader, 80)
    await check(stage, leader)


def _all_healthy(stage: Stage) -> bool:
    return all(report(each)["healthy"] for each in stage.machines)


async def archive_that_is_spoiled(stage: Stage) -> None:
    """Whatever breaks the chain to the tip, the writer names it, and a new base repairs it."""
    store, leader = stage.cluster.archive, await stage.leader()
    await archived(stage)
    for spoil in (store.spoil, store.delete):
        for suffix in (".segment", ".000001.part", ".base"):
            await archived(stage, await stage.put(leader, b"key", b"to be lost"))
            last = await write(stage, leader, 20)
            names = [name for name in store.objects if name.endswith(suffix)]
            name = max(each for each in names if suffix != ".segment" or b"to be lost" in store.objects[each])
            errors = report(leader)["last_error_time"]
            spoil(name)
            await stage.until(lambda old=errors: report(leader)["last_error_time"] != old, name, 3 * INTERVAL)
            assert "needs a new base" in report(leader)["last_error"]
            await asyncio.sleep(3 * INTERVAL)
            assert _all_healthy(stage)
            assert store.restore(Wish()) == (last, finish(leader.member.store.hash_kv(last)).hash)


async def archive_without_a_base_after_a_restart(stage: Stage) -> None:
    """A member that cannot store the new base never calls the archive healthy, and nor do the others."""
    store = stage.cluster.archive
    await archived(stage, await write(stage, await stage.leader()))
    for machine in stage.machines:
        machine.kill()
    store.delete(next(name for name in store.objects if name.endswith(".base")))
    create = store.create

    def create_segments(name: str, parts: Sequence[bytes]) -> None:
        if not name.endswith(".segment"):
            raise ArchiveError("No space left on device")
        create(name, parts)

    store.create = create_segments
    for machine in stage.machines:
        stage.start_again(machine)
    await stage.serves()
    await asyncio.sleep(8 * INTERVAL)
    assert not any(report(each)["healthy"] for each in stage.machines)
    store.create = create
    await stage.until(lambda: _all_healthy(stage), "no base follows", 30.0)
    await check(stage, await stage.leader())


async def archive_that_is_read_back_slowly(stage: Stage) -> None:
    """The inspection's cost does not grow with the archive, and it reaches the newest segments too."""
    store, [machine] = stage.cluster.archive, stage.machines
    await asyncio.sleep(4 * inspection.STEP_OBJECTS * INTERVAL)
    before = store.reads
    await asyncio.sleep(10 * INTERVAL)
    assert store.reads - before <= 11 * (inspection.STEP_OBJECTS + 3)
    await archived(stage, await stage.put(machine, b"key"))
    store.spoil(max(name for name in store.objects if name.endswith(".segment")))
    await stage.until(lambda: "is damaged" in report(machine)["last_error"], "it is not found", 12 * INTERVAL)


async def archive_asked_for_bases(stage: Stage) -> None:
    """Any member makes one base when asked, and then the leader writes again."""
    store, leader = stage.cluster.archive, await stage.leader()
    requests = BaseRequests(stage.around, stage.cluster)
    await archived(stage)
    for count, machine in enumerate(stage.machines, 2):
        last = await write(stage, leader)
        requests.ask(machine)
        await asyncio.sleep(4 * INTERVAL)
        [catalog] = store.catalogs()
        assert (len(catalog.bases), catalog.bases[-1].moment.revision) == (count, last)
        reports = {(report(each)["last_base"], report(each)["base_pending"]) for each in stage.machines}
        assert reports == {(shown(catalog.bases[-1].moment.unix_ms), False)}
        assert report(leader)["state"] == "archiving"
    await check(stage, leader)


async def archive_whose_writer_dies_while_the_store_is_away(stage: Stage) -> None:
    """The restarted writer has lost the times of the changes, so it lets a member go on that has them."""
    store, old = stage.cluster.archive, await stage.leader()
    await archived(stage, await write(stage, old))
    store.is_missing = True
    early, early_ms = await write(stage, old), now_ms(stage) - 20
    await asyncio.sleep(2 * CONFIRM_SECONDS)  # a follower can prove only times in a pause
    await write(stage, old)
    old.kill()
    new = await stage.leader(*stage.others(old))
    late, late_ms = await write(stage, new), now_ms(stage) - 20
    await asyncio.sleep(2 * CONFIRM_SECONDS)
    stage.start_again(old)
    await stage.serves()
    store.latency = lambda machine: 0.0 if machine is old else 0.4
    store.is_missing = False
    await archived(stage, await write(stage, new))
    assert [store.restore(Wish(unix_ms=each))[0] for each in (early_ms, late_ms)] == [early, late]


async def _archived_by(stage: Stage, late: Machine, revision: int) -> None:
    """Let one member archive while the store does not answer the others."""
    store = stage.cluster.archive
    store.latency = lambda machine: 0.002 if machine is late else DAY
    store.is_missing = False
    await archived(stage, revision, 20.0)


async def _is_unknown_after_a_lag(
    stage: Stage, late: Machine, end_lag: Callable[[], object], /, size: int = 10
) -> None:
    """The times within the lag are refused with the revisions around it, and the others are exact."""
    store, leader = stage.cluster.archive, await stage.leader(*stage.others(late))
    first = await stage.revision(leader)
    last = await write(stage, leader, 10, size)
    await asyncio.sleep(2.0)
    within_ms = now_ms(stage)
    await asyncio.sleep(0.01)
    end_lag()
    await stage.serves()
    await asyncio.sleep(3.0)
    early, early_ms = await write(stage, await stage.leader()), now_ms(stage)
    await asyncio.sleep(2 * CONFIRM_SECONDS)
    await _archived_by(stage, late, await write(stage, await stage.leader()))
    said = refusal(stage, Wish(unix_ms=within_ms))
    assert f"are revision {first} at " in said
    assert f" and revision {last} at " in said
    assert store.restore(Wish(unix_ms=early_ms))[0] == early
    await check(stage, late)


async def _follower_without_a_store(stage: Stage, /) -> Machine:
    leader = await stage.leader()
    await archived(stage, await write(stage, leader))
    stage.cluster.archive.is_missing = True
    return stage.others(leader)[0]


async def archive_of_a_member_that_was_down(stage: Stage) -> None:
    """It fetches the entries after its start, and must not give them the time of that."""
    late = await _follower_without_a_store(stage)
    late.kill()
    await _is_unknown_after_a_lag(stage, late, lambda: stage.start_again(late))


async def archive_of_a_member_that_was_cut_off(stage: Stage) -> None:
    """It catches up in several batches, which fill several segments."""
    late = await _follower_without_a_store(stage)
    links = stage.cut_off(late)
    await _is_unknown_after_a_lag(stage, late, lambda: stage.heal(late, links), size=900_000)


async def archive_of_a_member_that_was_paused(stage: Stage) -> None:
    """The entries have waited in its sockets, and look as fresh as any."""
    late = await _follower_without_a_store(stage)
    assert late.around is not None
    late.around.suspend()
    await _is_unknown_after_a_lag(stage, late, late.around.resume)


async def archive_of_a_batch_that_ends_late(stage: Stage) -> None:
    """A sole member answers a put, and the rest of its batch takes seconds."""
    [machine] = stage.machines
    await archived(stage, await write(stage, machine))
    machine.stall_applying()
    revision = await stage.put(machine, b"key")
    await asyncio.sleep(3.0)
    wish = Wish(unix_ms=now_ms(stage) - 1000)
    machine.apply_again()
    await archived(stage, revision)
    assert stage.cluster.archive.restore(wish)[0] == revision


async def archive_of_a_follower_that_lags_a_little(stage: Stage) -> None:
    """No delay is too short to count."""
    late = await _follower_without_a_store(stage)
    assert late.around is not None
    late.around.suspend()
    revision = await stage.put(await stage.leader(), b"key")
    wish = Wish(unix_ms=now_ms(stage) + 1)
    await asyncio.sleep(0.005)
    late.around.resume()
    await _archived_by(stage, late, revision)
    assert f"are revision {revision - 1} at " in refusal(stage, wish)
    assert f"--to-revision {revision} has every write" in refusal(stage, wish)


async def archive_of_a_leader_that_was_replaced_in_a_pause(stage: Stage) -> None:
    """It wakes up as leader, and commits an entry that its successor has long shown to clients."""
    await _follower_without_a_store(stage)
    old = await stage.leader()
    assert old.around is not None
    assert old.member is not None
    node, revision = old.member.consensus.node, await stage.revision(old) + 1
    putting = asyncio.ensure_future(failure_of(stage.put(old, b"key", seconds=1.0)))
    await stage.until(lambda: node.last_index > node.committed_index, "nothing is proposed", step=1e-5)
    old.around.suspend()
    await asyncio.sleep(0.1)
    links = stage.cut_off(old)
    await putting
    assert await stage.revision(await stage.leader(*stage.others(old))) == revision
    wish = Wish(unix_ms=now_ms(stage) + 1)
    await asyncio.sleep(0.1)
    old.around.resume()
    await asyncio.sleep(0.1)
    stage.heal(old, links)
    await asyncio.sleep(3.0)
    await _archived_by(stage, old, revision)
    assert f"--to-revision {revision} has every write" in refusal(stage, wish)


async def _doubts_while_busy(stage: Stage, /) -> list[int]:
    """Write through all members without a pause. Return for many times how many ms are in doubt."""
    await archived(stage)
    await asyncio.sleep(INTERVAL)
    first_ms, puts = now_ms(stage), {}

    async def keep_writing(machine: Machine) -> None:
        while (asked_ms := now_ms(stage)) < first_ms + 1500:
            revision = await stage.put(machine, b"key")
            puts[revision] = asked_ms, now_ms(stage)

    await asyncio.gather(*map(keep_writing, 2 * stage.machines))
    await archived(stage, max(puts))
    catalogs, doubts = stage.cluster.archive.catalogs(), []
    for unix_ms in range(first_ms + 100, first_ms + 1400, 13):
        try:
            low = high = find(catalogs, unix_ms=unix_ms).revision
        except ArchiveError as error:
            low, high = map(int, NEAREST.findall(str(error))[0])
        assert all(asked <= unix_ms for revision, (asked, _) in puts.items() if revision <= low)
        assert all(answered >= unix_ms for revision, (_, answered) in puts.items() if revision > high)
        doubts.append(puts[high][1] - puts[low][0] if low < high else 0)
    return doubts


async def archive_of_a_busy_leader(stage: Stage) -> None:
    """It can prove all times but those of one round trip in each interval."""
    assert sum(map(bool, await _doubts_while_busy(stage))) <= 2


async def archive_of_a_busy_follower(stage: Stage) -> None:
    """The revisions that a refusal names are no further apart than two reads."""
    assert max(await _doubts_while_busy(stage)) < CONFIRM_SECONDS * 1000 + 50


async def archive_of_late_batches_during_a_base(stage: Stage) -> None:
    """They leave no gap. So the base counts, and is not made again and again."""
    store, [machine] = stage.cluster.archive, stage.machines
    await archived(stage)
    await write(stage, machine, 7, 80_000)
    store.latency = lambda machine: 0.1
    BaseRequests(stage.around, stage.cluster).ask(machine)
    for _ in range(6):
        await write(stage, machine, 15)
        machine.stall_applying()
        await stage.put(machine, b"key")
        await asyncio.sleep(1.3)
        machine.apply_again()
    [catalog] = store.catalogs()
    assert report(machine)["last_base"] == shown(catalog.bases[1].moment.unix_ms)
    await check(stage, machine)


async def archive_of_a_cluster_that_was_stopped(stage: Stage) -> None:
    """The entries with which members start are late too, but hide no write."""
    last = await write(stage, await stage.leader())
    await archived(stage, last)
    for machine in stage.machines:
        machine.kill()
    await asyncio.sleep(10.0)
    wish = Wish(unix_ms=now_ms(stage) - 5000)
    stage.cluster.archive.is_missing = True  # so that no round makes a linearizable read before them
    for machine in stage.machines:
        stage.start_again(machine)
    await stage.serves()
    await asyncio.sleep(1.0)
    stage.cluster.archive.is_missing = False
    await archived(stage, await write(stage, await stage.leader()))
    assert stage.cluster.archive.restore(wish)[0] == last


async def archive_of_a_healed_member(stage: Stage) -> None:
    """Its log begins after the tip, and only it reaches the store. It must not start a second timeline."""
    store, victim = stage.cluster.archive, await _follower_without_a_store(stage)
    await asyncio.sleep(6.0)
    stage.cluster.look()
    old_id = victim.member_id
    victim.kill()
    victim.empty()
    victim.settings["initial_cluster_state"] = "existing"
    await write(stage, await stage.leader(), 400, 1000)
    stage.start_again(victim)
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)
    await _archived_by(stage, victim, await write(stage, victim))
    assert [len(catalog.windows()) for catalog in store.catalogs()] == [2]


async def _restart_beyond_the_bound(stage: Stage, /) -> None:
    """Restart all members while the store is away, so that no log reaches back to the tip."""
    stage.cluster.archive.is_missing = True
    await write(stage, await stage.leader(), 30, 2000)
    for machine in stage.machines:
        machine.kill()
        stage.start_again(machine)
    await stage.serves()
    stage.cluster.archive.is_missing = False
    await asyncio.sleep(10 * INTERVAL)


async def archive_that_no_log_reaches(stage: Stage) -> None:
    """The same incarnation resumes its timeline after a gap. Another one leaves that alone."""
    store = stage.cluster.archive
    await archived(stage, await write(stage, await stage.leader()))
    await _restart_beyond_the_bound(stage)
    await check(stage, await stage.leader(), gaps=1)
    for machine in stage.machines:
        machine.kill()
        machine.empty()
    before, store.is_missing = dict(store.objects), True
    stage.cluster.found()
    await stage.serves()
    await write(stage, await stage.leader(), 60)
    await _restart_beyond_the_bound(stage)
    old, new = store.catalogs()
    assert (set(old.sizes), len(new.windows())) == (set(before), 1)


async def archive_of_a_cluster_without_an_incarnation(stage: Stage) -> None:
    """A cluster that Go etcd has begun knows its timeline by the writer."""
    for machine in stage.machines:
        machine.kill()
        Path(DataDir(machine.data_dir).identity).unlink()
    stage.cluster.archive.objects.clear()
    late, *others = stage.machines  # while one is away, the others adopt no incarnation
    for machine in others:
        stage.start_again(machine)
    await stage.serves(*others)
    await archived(stage, await write(stage, await stage.leader()))
    assert stage.cluster.archive.catalogs()[0].origin().incarnation == UNKNOWN
    stage.start_again(late)
    await asyncio.sleep(12.0)
    await _restart_beyond_the_bound(stage)
    await check(stage, await stage.leader(), gaps=1)


async def archive_with_a_second_timeline(stage: Stage) -> None:
    """All members report it, also after a restart, until one of the two is taken away."""
    store, leader = stage.cluster.archive, await stage.leader()
    await archived(stage, await write(stage, leader))
    [catalog], stray = store.catalogs(), stage.others(leader)[0]
    first, second = catalog.timeline.name, timeline_name(catalog.timeline.cluster_id, 2)
    last = catalog.header(catalog.numbers[-1])
    stray.kill()
    begun = last._replace(number=1, origin="f-1", run=1, start=last.end, base_ms=0)
    Timeline(Objects(store), second).write_segment(begun, ())
    stage.start_again(stray)  # it joins the newest timeline that fits
    await stage.serves()
    for _ in range(2):
        await write(stage, await stage.leader(), 80)
        for machine in stage.machines:
            assert report(machine)["state"] == "failing"
            assert f"two timelines, {first} and {second}" in report(machine)["last_error"]
        await restart(stage, leader, CONFIG)
    for name in store.sizes(second):
        store.delete(name)
    await write(stage, await stage.leader(), 80)
    assert _all_healthy(stage)
    await check(stage, leader)


def _schedule(
    steps: Callable[[Stage], Coroutine[Any, Any, None]],
    size: int,
    snapshot_count: int = 10_000,
    autopilot: bool = False,
    **archive: Any,
) -> Schedule:
    log = {"snapshot_count": snapshot_count, "snapshot_catchup_entries": 5}
    return Schedule(steps, size, {"archive": replace(CONFIG, **archive), "autopilot": autopilot, **log})


async def archive_after_a_panic(stage: Stage) -> None:
    [machine] = stage.machines
    await archived(stage)
    with mock.patch.object(machine.member.archive, "_read_tips", panic):
        await write(stage, machine, 30)
    assert "PanicException" in report(machine)["last_error"]
    await check(stage, machine)


SCHEDULES = (
    _schedule(archive_after_a_panic, 1),
    _schedule(archive_of_a_killed_member, 1),
    _schedule(archive_of_a_member_killed_after_a_snapshot, 1, snapshot_count=3, max_pending_bytes=30_000),
    _schedule(archive_of_a_member_with_a_long_log, 1, max_pending_bytes=30_000),
    _schedule(archive_of_the_time_before_a_restart, 1),
    _schedule(archive_whose_writer_dies_within_an_object, 3, base_interval_seconds=5.0),
    _schedule(archive_with_two_leaders, 3),
    _schedule(archive_written_by_followers, 3, source="follower"),
    _schedule(archive_in_a_failing_store, 3, max_pending_bytes=30_000),
    replace(_schedule(archive_whose_base_hangs, 1, base_interval_seconds=3.0), quotas=[1_500_000]),
    _schedule(archive_whose_base_is_throttled, 3),
    _schedule(archive_whose_base_is_throttled_for_good, 1),
    _schedule(archive_whose_answers_are_lost, 3, base_interval_seconds=5.0, retention_seconds=10.0),
    _schedule(archive_on_a_full_disk, 3),
    _schedule(archive_under_a_jumping_clock, 1),
    _schedule(archive_that_expires, 1, base_interval_seconds=4.0, retention_seconds=10.0),
    _schedule(archive_that_was_emptied, 3),
    _schedule(archive_that_is_spoiled, 3),
    _schedule(archive_without_a_base_after_a_restart, 3),
    _schedule(archive_that_is_read_back_slowly, 1),
    _schedule(archive_asked_for_bases, 3),
    _schedule(archive_whose_writer_dies_while_the_store_is_away, 3),
    _schedule(archive_of_a_member_that_was_down, 3),
    _schedule(archive_of_a_member_that_was_cut_off, 3),
    _schedule(archive_of_a_member_that_was_paused, 3),
    _schedule(archive_of_a_batch_that_ends_late, 1),
    _schedule(archive_of_a_follower_that_lags_a_little, 3),
    _schedule(archive_of_a_leader_that_was_replaced_in_a_pause, 3),
    _schedule(archive_of_a_busy_leader, 3),
    _schedule(archive_of_a_busy_follower, 3, source="follower"),
    _schedule(archive_of_late_batches_during_a_base, 1),
    _schedule(archive_of_a_cluster_that_was_stopped, 3),
    _schedule(archive_of_a_healed_member, 3, snapshot_count=5, autopilot=True, max_pending_bytes=30_000),
    _schedule(archive_that_no_log_reaches, 3, max_pending_bytes=30_000),
    _schedule(archive_of_a_cluster_without_an_incarnation, 3, max_pending_bytes=30_000),
    _schedule(archive_with_a_second_timeline, 3),
)
