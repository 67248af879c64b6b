"""`python -m bench.survey`: the CPU time of many short cases, pyetcd beside real etcd, the worst first.

python -m bench.survey --list                         name the cases
python -m bench.survey --only 'ctl-get-*,follower-*'  run some of them
python -m bench.survey --rounds 1 --scale 0.01        see whether all of them work
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from fnmatch import fnmatchcase
from statistics import median

from bench.pages import line, parser_of, programs_of, side_by_side, table, write_page
from bench.programs import Programs
from bench.rounds import progress
from bench.servers import GO, PYETCD
from bench.survey import json_api, keys, leases, proxies, tools, upkeep, users, watches
from bench.survey.cases import Measure, Scene
from bench.survey.side import Side

SUBJECTS = (keys, watches, leases, json_api, upkeep, users, proxies, tools)

Figures = dict[str, list[float]]
"""The server → the microseconds of each round."""


def chosen(patterns: list[str]) -> dict[Scene, dict[str, Measure]]:
    """Return the cases whose names match a pattern, by scene. Exit if a pattern matches none."""
    scenes: dict[Scene, dict[str, Measure]] = {}
    unused = set(patterns)
    for subject in SUBJECTS:
        for scene, cases in subject.CASES.items():
            for name, measure in cases.items():
                if matching := {pattern for pattern in patterns if fnmatchcase(name, pattern)}:
                    scenes.setdefault(scene, {})[name] = measure
                    unused -= matching
    if unused:
        raise SystemExit(f"no case matches {', '.join(sorted(unused))}; --list names them")
    return scenes


def play(
    scene: Scene, cases: dict[str, Measure], programs: Programs, options: argparse.Namespace
) -> dict[str, Figures]:
    """Return the figures of a scene's cases. One that fails is reported, and has none."""
    results: dict[str, Figures] = {}
    with ExitStack() as stack:
        sides = [Side(kind, programs, options.scale, stack) for kind in options.servers]
        for side in sides:
            scene(side)
        for name, measure in cases.items():
            figures: Figures = {side.kind: [] for side in sides}
            try:
                for side in options.rounds * sides:
                    figures[side.kind].append(measure(side) * 1e6)
            except Exception as error:  # the other cases still count
                progress(f"{name} has failed with {side.kind}: {error!r}")
                figures = {}
            else:
                progress(line([name, *side_by_side(figures)]))
            results[name] = figures
    return results


def worst_first(results: dict[str, Figures]) -> list[list[str]]:
    """Return the table's rows: the failed cases, and then the others by their ratio."""

    def ratio(name: str) -> float:
        go, ours = (results[name].get(kind) for kind in (GO, PYETCD))
        return median(ours) / median(go) if go and ours else 0.0

    failed = [[name, "", "", "failed"] for name, figures in results.items() if not figures]
    names = sorted((name for name in results if results[name]), key=ratio, reverse=True)
    return failed + [[name, *side_by_side(results[name])] for name in names]


def main() -> int:
    parser = parser_of("survey", __doc__)
    parser.add_argument("--only", default="*", help="names of cases, or patterns with *, between commas")
    parser.add_argument("--list", action="store_true", help="name the cases, and run none")
    parser.add_argument("--rounds", type=int, default=3, help="of each server (default 3)")
    parser.add_argument(
        "--scale", type=float, default=1.0, help="of the numbers of keys and calls (default 1, the most)"
    )
    options = parser.parse_args()
    if options.rounds < 1 or not 0 < options.scale <= 1:
        parser.error("--rounds must be at least 1, and --scale above 0 and at most 1")
    scenes = chosen(options.only.split(","))
    if options.list:
        print(*sorted(name for cases in scenes.values() for name in cases), sep="\n")
        return 0
    programs = programs_of(options, ("etcdctl", "etcdutl"))
    results: dict[str, Figures] = {}
    for scene, cases in scenes.items():
        results |= play(scene, cases, programs, options)
    method = (
        "Each figure is the user and system time for one call, event or command, with the commit that "
        "follows it. It is that of the tool for `ctl` and `utl`, that of the proxy for `proxy` and "
        "`gateway`, and otherwise that of all members. Tools and proxies of both kinds talk to a Go member. "
        "The client is Python's grpcio, so many clients form smaller batches than Go's would. "
        f"Figures are medians of {options.rounds} alternating rounds, with their range in parentheses. "
        f"The numbers of keys and calls are scaled by {options.scale:g}."
    )
    figures = table(["case"], ["Go, µs", "pyetcd, µs", "ratio"], worst_first(results))
    print(write_page(options.out, programs, "A survey of CPU time", method, figures))
    return 0 if all(results.values()) else 1


if __name__ == "__main__":
    raise SystemExit(main())
