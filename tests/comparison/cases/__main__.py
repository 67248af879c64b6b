"""`make etcd-faults`: plays each case of docs/etcd-faults.md with Go etcd and with pyetcd."""

from __future__ import annotations

import argparse
import shutil
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.clusters.programs import GO, OURS
from tests.comparison.cases.catalog import CASES
from tests.comparison.cases.verdict import Outcome, Verdict, complaint
from tests.go_programs import REPOSITORY, CannotBuild, build

LOGS = REPOSITORY / "build" / "etcd-faults"
ATTEMPTS = 3  # a few faults need a race


def play(name: str, attempt: int, kind: str) -> Outcome:
    directory = LOGS / name / f"{attempt}.{kind}"
    directory.mkdir(parents=True)
    try:
        return CASES[name](directory, kind)
    except Exception:
        (directory / "error.txt").write_text(traceback.format_exc())
        return Outcome(Verdict.UNFINISHED, f"see {directory}/error.txt")


def compare(name: str) -> str | None:
    """Print a case's outcomes, and return the complaint. A failure of pyetcd is never tried again."""
    print(name, flush=True)
    shutil.rmtree(LOGS / name, ignore_errors=True)
    for attempt in range(1, ATTEMPTS + 1):
        with ThreadPoolExecutor(2) as threads:  # new ones, because a thread can have only one `Syncs`
            go, ours = threads.map(partial(play, name, attempt), [GO, OURS])
        for server, outcome in ("Go etcd", go), ("pyetcd", ours):
            print(f"  {server:9}{outcome.verdict.value:12}{outcome.seen}", flush=True)
        if go.verdict is Verdict.WRONG or ours.verdict is not Verdict.RIGHT:
            break
    return complaint(go, ours)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.comparison.cases", description=__doc__)
    parser.add_argument(
        "--cases", nargs="+", choices=CASES, default=CASES, metavar="CASE", help="%(choices)s"
    )
    options = parser.parse_args()
    try:
        build("etcd")
        build("etcdctl")
    except CannotBuild as error:
        parser.error(str(error))
    lines = [f"{name}: {found}" for name in options.cases if (found := compare(name))]
    print(*lines, f"{len(lines)} complaints; the members' logs are in {LOGS}", sep="\n")
    return 1 if lines else 0


if __name__ == "__main__":
    raise SystemExit(main())
