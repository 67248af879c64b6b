"""The command line of `make crowd`."""

from __future__ import annotations

import argparse
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.clusters import programs
from tests.crowd.plan import Plan
from tests.crowd.running import GUARD_SECONDS, run, run_on_go
from tests.crowd.verdict import Verdict
from tests.go_programs import build


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser("crowd", description="Run random clients against Go etcd and pyetcd.")
    parser.add_argument("--seeds", type=_seeds, default="1-20", help="such as 7, 1-200 or 3,10-12")
    parser.add_argument("--jobs", type=int, default=3, help="seeds at a time")
    parser.add_argument("--bin", type=Path, help="the folder of the `etcd` to test")
    parser.add_argument("--guard", type=int, default=GUARD_SECONDS, help="seconds after which a crowd hangs")
    options = parser.parse_args(arguments)
    if options.bin:
        programs.OUR_ETCD = options.bin.absolute() / "etcd"
    build("etcd")
    build("crowd")
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = list(pool.map(partial(_passes, guard_seconds=options.guard), options.seeds))
    failed = [str(seed) for seed, is_right in zip(options.seeds, passed, strict=True) if not is_right]
    print(f"{sum(passed)} of {len(passed)} seeds passed")
    if failed:
        print(f'to repeat the others: make crowd ARGS="--seeds {",".join(failed)}"')
    return 1 if failed else 0


def _seeds(text: str) -> list[int]:
    seeds: list[int] = []
    for part in text.split(","):
        first, _, last = part.partition("-")
        seeds += range(int(first), int(last or first) + 1)
    return seeds


def _passes(seed: int, guard_seconds: int) -> bool:
    plan, directory = Plan.draw(seed), Path(tempfile.mkdtemp(prefix=f"crowd-{seed}-"))
    try:
        go = run_on_go(plan, directory / "go")
        verdict = Verdict(go, run(plan, programs.OURS, directory / "ours", guard_seconds))
        is_right, details = not verdict.wrong, str(verdict)
    except AssertionError as error:  # a process did not start, or has ended
        is_right, details = False, f"  WRONG: {error}"
    if is_right:
        shutil.rmtree(directory)
    else:
        details += f"\n  logs: {directory}"
    print(f"seed {seed} {'passed' if is_right else 'FAILED'}: {plan}\n{details}", flush=True)
    return is_right
