"""A few crowds, and the rules by which they are judged. `make crowd` runs more."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.clusters.programs import OURS
from tests.crowd.plan import Plan
from tests.crowd.running import COMPACTED, LAST_RESORT, Outcome, Run, run, run_on_go
from tests.crowd.verdict import Verdict

# Choose them anew if the drawing changes.
SEEDS = {
    "paused lists": 1,
    "paused watchers and a burst of lists": 15,
    "a burst of puts and gets cancelled while the leader pauses": 24,
    "streams read in turn": 26,
}


@pytest.mark.parametrize("seed", SEEDS.values(), ids=SEEDS.keys())
def test_pyetcd_serves_a_crowd_that_go_etcd_serves(seed: int, tmp_path: Path) -> None:
    plan = Plan.draw(seed)
    with ThreadPoolExecutor() as pool:
        go = pool.submit(run_on_go, plan, tmp_path / "go")
        ours = run(plan, OURS, tmp_path / "ours")
    verdict = Verdict(go.result(), ours)
    assert not verdict.wrong, f"seed {seed}: {plan}\n{verdict}"


@pytest.mark.parametrize(
    ("ours", "is_right"),
    [
        (Outcome("same"), True),
        (Outcome("other", unread=True), False),
        (None, False),
        (Outcome(error="never ended", unread=True), False),
        (Outcome(error=LAST_RESORT[0]), False),
        (Outcome(error=LAST_RESORT[0], unread=True), True),
        (Outcome(error=COMPACTED, unread=True), False),
        (Outcome(error=COMPACTED, unread=True, overtaken=True), True),
    ],
)
def test_only_the_end_of_an_unread_stream_is_excused(ours: Outcome | None, is_right: bool) -> None:
    go = Run([], {"call": Outcome("same")}, [], 0)
    verdict = Verdict(go, Run([], {"call": ours} if ours else {}, [], 0))
    assert (not verdict.wrong) == is_right
