"""Draws an operator's script from a seed. A step names a method of `operator_site.Site`, and its arguments.

A script has two mishaps, and ordinary steps after them. The operator replaces what the first has broken
before the second. A further member may lose its data at the end, so one true copy always stays running.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from tests.clusters.operator_site import NAMES
from tests.clusters.programs import GO, OURS

Step = tuple[str, ...]
STATES = ("new", "existing")
SNAPSHOT_COUNTS = ("5", "10000")  # with the first, each member soon has a Raft snapshot


class Mishap(NamedTuple):
    """`broken` members need a replacement afterwards. Nothing can follow one that `is_final`."""

    steps: list[Step]
    broken: tuple[str, ...] = ()
    is_final: bool = False


def lost_data(chance: Random, a: str, b: str, c: str) -> Mishap:
    steps = [("wipe", a, state) for state in STATES]
    steps += [(step, a) for step in ("damage_page", "roll_back", "delete_while_running")]
    return Mishap([chance.choice(steps)], (a,))


def removed_machine_returns(chance: Random, a: str, b: str, c: str) -> Mishap:
    before = chance.choice([[], [("switch_off", a)]])
    return Mishap([*before, ("remove", a), (chance.choice(["switch_on", "damage_page"]), a)], (a,))


def dangling_link(chance: Random, a: str, b: str, c: str) -> Mishap:
    start = ("start_on_dangling_link", a, chance.choice(STATES))
    return Mishap([start, ("switch_off", b), ("mount", a), ("switch_on", b)])


def late_volumes(chance: Random, a: str, b: str, c: str) -> Mishap:
    return Mishap([("start_before_volume", *(a, b, c)[: chance.randint(1, 3)])])


def rolling_restore(chance: Random, a: str, b: str, c: str) -> Mishap:
    """It may stop after one member or two."""
    maker = chance.choice([GO, OURS])
    restored, broken = chance.choice([((a,), (a,)), ((a, b), (c,)), ((a, b, c), ()), ((a, b, c), ())])
    steps = [("back_up", chance.choice(NAMES)), *(("restore", maker, name) for name in restored)]
    return Mishap(steps, broken)


def empty_beside_restored(chance: Random, a: str, b: str, c: str) -> Mishap:
    restored, empty = chance.choice([((a,), (b, c)), ((a, b), (c,)), ((a, b), (c,))])
    steps = [("back_up", a), ("switch_off", a, b, c), ("restore", chance.choice([GO, OURS]), *restored)]
    return Mishap([*steps, ("start_empty", chance.choice(STATES), *empty)], empty, is_final=len(empty) > 1)


def new_token(chance: Random, a: str, b: str, c: str) -> Mishap:
    token = f"token-{chance.getrandbits(32):x}"
    return Mishap([("wipe_with_token", name, token) for name in (a, b, c)])


def stale_url(chance: Random, a: str, b: str, c: str) -> Mishap:
    return Mishap([("make_url_stale", a, b), ("wipe", a, chance.choice(STATES))], (a,))


def forced_cluster(chance: Random, a: str, b: str, c: str) -> Mishap:
    """The others are off, return with their old data, or were never stopped."""
    off, force = ("switch_off", b, c), ("force_new_cluster", a)
    steps = chance.choice([[off, force], [off, force, ("switch_on", b)], [force]])
    return Mishap([*steps, ("replace", b, a)], (c,))


def skewed_volume_snapshots(chance: Random, a: str, b: str, c: str) -> Mishap:
    return Mishap([("roll_back_all", a, b, c), ("switch_on", c), ("look_away",)], (c,))


def empty_pair_first(chance: Random, a: str, b: str, c: str) -> Mishap:
    """The last copy returns as it was, or is forced at once."""
    steps = [("switch_off", a, b, c), ("return_after_empty", chance.choice(["plain", "forced"]), a, b, c)]
    return Mishap([*steps, ("force_new_cluster", a), ("replace", b, a)], (c,))


def restore_under_running_members(chance: Random, a: str, b: str, c: str) -> Mishap:
    return Mishap([("back_up", a), ("restore_while_running", chance.choice([GO, OURS]))])


def side_files_left(chance: Random, a: str, b: str, c: str) -> Mishap:
    return Mishap([("back_up", a), ("restore_snap_and_wal", chance.choice([GO, OURS]), a), ("restart", a)])


MISHAPS: list[Callable[[Random, str, str, str], Mishap]] = [
    *[lost_data] * 3,
    removed_machine_returns,
    dangling_link,
    late_volumes,
    rolling_restore,
    empty_beside_restored,
    new_token,
    stale_url,
    forced_cluster,
    skewed_volume_snapshots,
    empty_pair_first,
    restore_under_running_members,
    side_files_left,
]


def ordinary(chance: Random) -> list[Step]:
    name = chance.choice(NAMES)
    return chance.choice(
        [[], [], [("restart", name)], [("kill", name)], [("kill", *NAMES)], [("look_away",)]]
    )


def draw(seed: int) -> list[Step]:
    chance = Random(seed)
    steps: list[Step] = [("found", chance.choice(SNAPSHOT_COUNTS))]
    broken, sound = (), list(NAMES)
    for _ in range(2):
        steps += [("replace", name, sound[0]) for name in broken]
        mishap = chance.choice(MISHAPS)(chance, *chance.sample(NAMES, 3))
        steps += mishap.steps
        if mishap.is_final:
            return steps
        steps += ordinary(chance)
        broken, sound = mishap.broken, [name for name in NAMES if name not in mishap.broken]
    if chance.random() < 0.25:
        steps += lost_data(chance, chance.choice(sound), "", "").steps
    return steps
