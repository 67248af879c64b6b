"""`python -m bench`: benchmark pyetcd against real etcd and write the results to bench/results.

python -m bench                                     everything, over forty minutes
python -m bench --only put-64,get-64 --seconds 2    a few workloads
python -m bench --keys 50000 --rounds 1             everything, small
python -m bench --only clusters                     3 members beside 3 of real etcd
"""

from __future__ import annotations

import argparse
import datetime
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import archive, plot, recovery, starts
from bench.elections import elections
from bench.large import expire, large, watcher_memory
from bench.load import LoadFailed
from bench.machine import describe
from bench.programs import ETCD, REPOSITORY, NotBuilt, build, pyetcd_version
from bench.report import as_json, as_markdown
from bench.results import Run
from bench.rounds import Settings, progress, repeated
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
    run = Run(
        when=datetime.datetime.now(datetime.UTC).date().isoformat(),
        machine=describe(programs.go_version),
        versions={"etcd": ETCD, "pyetcd": pyetcd_version()},
        rounds=options.rounds,
        seconds=options.seconds,
        keys=options.keys,
    )
    failure: Exception | None = None
    try:
        settings = Settings(programs, options.rounds, options.seconds, options.keys)
        measure(settings, options.only, run)
        if ARCHIVE in options.only:
            print(archive.measure(settings, run.machine, options.out))
    except (ServerFailed, LoadFailed) as error:
        failure = error
    if run.comparisons:  # what was measured before a failure is kept
        print(write(run, options.out, options.name))
    if failure is not None:
        print(failure, file=sys.stderr)
        return 1
    return 0


def measure(settings: Settings, wanted: Sequence[str], run: Run) -> None:
    """Run the wanted workloads and add their results to `run`."""
    if FIRST_START in wanted:
        run.comparisons.append(starts.first(settings))
    if SLOW_START in wanted:
        run.comparisons.append(starts.throttled(settings))
    for workload in REPEATED:
        if workload.name in wanted:
            run.comparisons.append(repeated(settings, workload))
    run.comparisons += large(settings, wanted)
    if WATCHER_MEMORY in wanted:
        run.comparisons.append(watcher_memory(settings))
    if EXPIRE in wanted:
        run.comparisons.append(expire(settings))
    for workload in CLUSTERED:
        if workload.name in wanted:
            run.comparisons.append(repeated(settings, workload))
    if ELECT in wanted:
        run.comparisons.append(elections(settings))
    if TOGETHER in wanted:
        run.comparisons.append(starts.together(settings))
    if CATCH_UP in wanted:
        run.comparisons.append(recovery.catch_up(settings))
    run.comparisons += recovery.many_leases(settings, wanted)


def write(run: Run, directory: Path, name: str) -> str:
    """Write the JSON, the Markdown report and the plot. Return the report."""
    directory.mkdir(parents=True, exist_ok=True)
    text = as_markdown(run, f"{name}.png")
    (directory / f"{name}.json").write_text(as_json(run))
    (directory / f"{name}.md").write_text(text)
    plot.draw(run, directory / f"{name}.png")
    progress(f"written to {directory.name}/{name}.json, .md and .png")
    return text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="bench", description="Measure pyetcd beside real etcd.")
    choices = ", ".join((*GROUPS, *NAMES))
    parser.add_argument("--only", type=_names, default=NAMES, metavar="NAME,…", help=choices)
    parser.add_argument("--rounds", type=int, default=5, help="rounds of each server (default 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of one round (default 3)")
    parser.add_argument("--keys", type=int, default=1_000_000, help="of the large data set (default 1000000)")
    results = REPOSITORY / "bench" / "results"
    parser.add_argument("--out", type=Path, default=results, help="directory (default bench/results)")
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
