"""An operator's script runs side by side on Go etcd, on pyetcd, and on pyetcd with the autopilot.

Ours never give a wrong answer, and after each step they serve wherever Go does. The autopilot also serves
wherever pyetcd does without it. Only right answers of a sound majority count as serving (`operator_site`).
OPERATOR_SEED is the first seed, OPERATOR_SCRIPTS their number, and OPERATOR_AT_ONCE how many run together.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.operator_scripts import Step, draw
from tests.clusters.operator_site import NAMES, Site, Stuck
from tests.clusters.programs import GO, OURS
from tests.go_programs import go_program

# Absent and late volumes; a rolling restore and a stale URL; restores under running members and side files.
SEEDS = [396, 498, 51]
if {"OPERATOR_SEED", "OPERATOR_SCRIPTS"} & os.environ.keys():
    FIRST = int(os.environ.get("OPERATOR_SEED", "1"))
    SEEDS = list(range(FIRST, FIRST + int(os.environ.get("OPERATOR_SCRIPTS", "1"))))
AT_ONCE = int(os.environ.get("OPERATOR_AT_ONCE", "3"))

pytestmark = pytest.mark.timeout(BUILD_SECONDS + 900)


def take(site: Site, step: Step) -> set[str] | Stuck:
    """Return the machines that serve after the step."""
    try:
        getattr(site, step[0])(*step[1:])
    except Stuck as error:
        return error
    return site.settle()


def compare(sites: list[Site], outcomes: list[set[str] | Stuck]) -> None:
    """Each site must do what those before it have done."""
    expected: set[str] = set()
    is_possible = False
    for site, outcome in zip(sites, outcomes, strict=True):
        if site.kind != GO:
            down = set() if isinstance(outcome, Stuck) else site.await_serving(expected)
            assert site.wrong is None, f"{site.name}: {site.wrong}"
            assert not down, f"{site.name}: {', '.join(sorted(down))} stayed down"
            assert not (is_possible and isinstance(outcome, Stuck)), f"{site.name}: {outcome}"
        if not isinstance(outcome, Stuck) and not site.wrong:
            expected, is_possible = expected | outcome, True


def described(site: Site, outcome: set[str] | Stuck) -> str:
    serving = " ".join(name for name, machine in site.machines.items() if machine.serves) or "none"
    return f" | {site.name}: {serving}{', wrong' * bool(site.wrong)}{', stuck' * isinstance(outcome, Stuck)}"


def run(seed: int, directory: Path, report: list[str]) -> None:
    sites = [
        Site("go", GO, directory),
        Site("pyetcd", OURS, directory),
        Site("autopilot", OURS, directory, autopilot="true"),
    ]
    with ExitStack() as stack:
        for site in sites:
            stack.enter_context(closing(site))
        threads = stack.enter_context(ThreadPoolExecutor(len(sites)))
        for step in draw(seed):
            report.append(f"{time.strftime('%T')} {' '.join(step)}")
            outcomes = list(threads.map(take, sites, [step] * len(sites)))
            try:
                compare(sites, outcomes)
            finally:
                report[-1] += "".join(map(described, sites, outcomes, strict=False))
            if sites[0].wrong:  # Go has diverged, and is no yardstick any more
                sites[0].switch_off(*NAMES)
                del sites[0], outcomes[0]
            if any(isinstance(outcome, Stuck) for outcome in outcomes):
                assert step[0] != "found", "nothing was compared"
                return


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[int, tuple[Future[None], list[str]]]]:
    """The scripts mostly wait, so several run at once."""
    for program in ("etcd", "etcdutl"):
        go_program(program)
    threads, started = ThreadPoolExecutor(AT_ONCE), {}
    for seed in SEEDS:
        directory = tmp_path_factory.mktemp(f"script-{seed}-")
        report = [f"OPERATOR_SEED={seed}, logs in {directory}. The steps, and who served after each:"]
        started[seed] = threads.submit(run, seed, directory, report), report
    yield started
    threads.shutdown(cancel_futures=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_operator_is_never_worse_off_than_with_go_etcd(
    runs: dict[int, tuple[Future[None], list[str]]], seed: int
) -> None:
    ended, report = runs[seed]
    try:
        ended.result()
    finally:
        print(*report, sep="\n")
