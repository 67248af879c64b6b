"""Runs etcd's or Kubernetes' own tests, and fails on any skip or failure that `known.py` does not list."""

from __future__ import annotations

import argparse
import os
import re
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from tests.go_programs import REPOSITORY, CannotBuild
from tests.suites.building import build, cases_of
from tests.suites.catalog import ALONE, SUITES, Case
from tests.suites.changes import Outdated
from tests.suites.report import keep_failures, report
from tests.suites.running import PROGRAMS, check_machine, run
from tests.suites.verdicts import Outcome, Verdict, settle


def main() -> int:
    options = _options()
    suite = SUITES[options.suite]
    check_machine()
    try:
        build(suite)
        cases = [case for case in cases_of(suite) if re.search(options.run, str(case))]
    except (CannotBuild, Outdated) as error:
        raise SystemExit(str(error)) from None
    if not cases:
        raise SystemExit(f"no test matches {options.run}; to run a subtest, name its function")
    logs = REPOSITORY / "build" / "suites" / f"{suite.name}-{time.strftime('%Y%m%d-%H%M%S')}"
    print(f"running {len(cases)} tests on {options.bin}/etcd, with logs in {logs}", flush=True)
    began = time.monotonic()
    verdicts = {}
    for case, verdict in _run_all(cases, options.bin.resolve(), logs, options.jobs):
        verdicts[case] = verdict
        progress = f"{len(verdicts):3}/{len(cases)} {time.monotonic() - began:5.0f} s"
        print(f"{progress}  {verdict.outcome.value:13}  {case}", flush=True)
    print(f"\n{report(verdicts)}")
    failed = {case: verdict for case, verdict in verdicts.items() if verdict.outcome is Outcome.FAILED}
    if failed and (folder := os.environ.get("KEEP_FAILURES")):
        keep_failures(failed, logs, Path(folder))
    return int(bool(failed))


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.suites", description=__doc__)
    ours = Path(sys.executable).parent
    parser.add_argument("suite", choices=SUITES)
    parser.add_argument("--bin", type=Path, default=ours, help="the folder of etcd, etcdctl and etcdutl")
    parser.add_argument("--run", default="", help="a regular expression for names like e2e/TestCtlV3Lock")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)) + 1, help="tests at a time")
    options = parser.parse_args()
    for name in PROGRAMS:
        if not os.access(options.bin / name, os.X_OK):
            parser.error(f"{options.bin} has no executable {name}")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    try:
        re.compile(options.run)
    except re.error as error:
        parser.error(f"--run is no regular expression: {error}")
    return options


def _run_all(cases: Sequence[Case], programs: Path, logs: Path, jobs: int) -> Iterator[tuple[Case, Verdict]]:
    """Yield each case with its verdict, as soon as it has ended."""

    def run_one(case: Case) -> tuple[Case, Verdict]:
        return case, settle(case, lambda number: run(case, programs, logs / f"{case}.{number}.log"))

    alone = [case for case in cases if ALONE.match(str(case))]
    pool = ThreadPoolExecutor(jobs)
    try:
        for future in as_completed([pool.submit(run_one, case) for case in cases if case not in alone]):
            yield future.result()
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C, start no further case
    yield from map(run_one, alone)


if __name__ == "__main__":
    sys.exit(main())
