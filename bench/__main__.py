"""`python -m bench`: benchmark pyetcd against real etcd and write the results to build/results.

python -m bench                                     everything, over forty minutes
python -m bench --only put-64,get-64 --seconds 2    a few workloads
python -m bench --keys 50000 --rounds 1             everything, small
python -m bench --only clusters                     3 members beside 3 of real etcd
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import archive, recovery, starts
from bench.elections import elections
from bench.large import expire, large, watcher_memory
from bench.load import LoadFailed
from bench.machine import describe
from bench.pages import SCRATCH, write_page, write_rounds
from bench.programs import REPOSITORY, NotBuilt, build
from bench.report import as_markdown, as_rounds
from bench.results import Comparison
from bench.rounds import Settings, repeated
from bench.servers import ServerFailed
from bench.workloads import (
    ARCHIVE,
    CATCH_UP,
    CLUSTERED,
    ELECT,
    EXPIRE,
    FIRST_START,
    GROUPS,
    NAMES,
    REPEATED,
    SLOW_START,
    TOGETHER,
    WATCHER_MEMORY,
)


def main(arguments: Sequence[str] | None = None) -> int:
    options = _parser().parse_args(arguments)
    try:
        programs = build()
    except NotBuilt as error:
        print(error, file=sys.stderr)
        return 1
    settings = Settings(programs, options.rounds, options.seconds, options.keys)
    comparisons: list[Comparison] = []
    failure: Exception | None = None
    try:
        measure(settings, options.only, comparisons)
        if ARCHIVE in options.only:
            print(archive.measure(settings, options.out))
    except (ServerFailed, LoadFailed) as error:
        failure = error
    if comparisons:  # what was measured before a failure is kept
        print(write(settings, comparisons, options.out / f"{options.name}.md"))
    if failure is not None:
        print(failure, file=sys.stderr)
        return 1
    return 0


def measure(settings: Settings, wanted: Sequence[str], comparisons: list[Comparison]) -> None:
    """Run the wanted workloads and add their results to `comparisons`."""
    if FIRST_START in wanted:
        comparisons.append(starts.first(settings))
    if SLOW_START in wanted:
        comparisons.append(starts.throttled(settings))
    for workload in REPEATED:
        if workload.name in wanted:
            comparisons.append(repeated(settings, workload))
    comparisons += large(settings, wanted)
    if WATCHER_MEMORY in wanted:
        comparisons.append(watcher_memory(settings))
    if EXPIRE in wanted:
        comparisons.append(expire(settings))
    for workload in CLUSTERED:
        if workload.name in wanted:
            comparisons.append(repeated(settings, workload))
    if ELECT in wanted:
        comparisons.append(elections(settings))
    if TOGETHER in wanted:
        comparisons.append(starts.together(settings))
    if CATCH_UP in wanted:
        comparisons.append(recovery.catch_up(settings))
    comparisons += recovery.many_leases(settings, wanted)


def write(settings: Settings, comparisons: Sequence[Comparison], page: Path) -> str:
    """Write the page and its rounds, and return the page."""
    method = (
        f"The servers take turns for {settings.rounds} rounds, and a load of requests lasts "
        f"{settings.seconds:g} s. Figures are medians, with the range in parentheses. A ratio is pyetcd's "
        "median divided by Go's. Go's client runs on the same cores, and spreads its connections over the "
        "members. CPU is the user and system time of all members."
    )
    tables = as_markdown(comparisons, describe().cores)
    text = write_page(page, settings.programs, "Requests, memory and starts", method, tables)
    write_rounds(page, as_rounds(comparisons))
    return text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="bench", description="Measure pyetcd beside real etcd.")
    choices = ", ".join((*GROUPS, *NAMES))
    parser.add_argument("--only", type=_names, default=NAMES, metavar="NAME,…", help=choices)
    parser.add_argument("--rounds", type=int, default=5, help="rounds of each server (default 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of one round (default 3)")
    parser.add_argument("--keys", type=int, default=1_000_000, help="of the large data set (default 1000000)")
    results = REPOSITORY / SCRATCH
    parser.add_argument("--out", type=Path, default=results, help=f"directory (default {SCRATCH})")
    parser.add_argument("--name", default="current", help="of the result files (default current)")
    return parser


def _names(text: str) -> tuple[str, ...]:
    given = (name.strip() for name in text.split(",") if name.strip())
    names = tuple(one for name in given for one in GROUPS.get(name, (name,)))
    unknown = [name for name in names if name not in NAMES]
    if unknown or not names:
        raise argparse.ArgumentTypeError(f"unknown: {', '.join(unknown)}; there are {', '.join(NAMES)}")
    return names


if __name__ == "__main__":
    raise SystemExit(main())
