"""`python -m bench.quiet`: the latency and the CPU time of three members that get a few dozen calls a second,
as most clusters do; pyetcd beside real etcd.
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from itertools import product
from tempfile import TemporaryDirectory

from bench import floor, latency, slow_syncs
from bench.cluster import Cluster
from bench.latency import MEMBERS, VALUE_BYTES
from bench.load import run
from bench.pages import (
    Rounds,
    add_choices,
    line,
    parser_of,
    programs_of,
    side_by_side,
    table,
    write_page,
    write_rounds,
)
from bench.programs import Programs
from bench.rounds import progress

SCALE = 0.1  # of the rates of `bench.latency`
FORWARDED = " through a follower"
CALLS = {
    "zones": ("put", "get", f"put{FORWARDED}", f"get{FORWARDED}", f"renewal{FORWARDED}"),
    "regions": (f"get{FORWARDED}",),
}
PUTS_PER_SECOND = (0, 20, 100)


def measure_latency(programs: Programs, options: argparse.Namespace) -> tuple[list[str], Rounds]:
    """Return the paragraphs about latency, and their rounds."""
    rows, medians = [], {}
    for case, calls in CALLS.items():
        delays = latency.CASES[case]
        floors = {call + FORWARDED: f"{took * 1000:.1f}" for call, took in floor.measure(*delays).items()}
        samples = latency.measure(programs, delays, options)
        for call in calls:
            p50 = medians[f"{case}: {call}"] = latency.milliseconds(samples, call, "p50_us")
            rows.append([delays, call, *side_by_side(p50), floors.get(call, "")])
    method = f"{latency.describe_load(SCALE)} Times are in ms."
    figures = table(["round trip, sync", "call"], ["median: Go", "pyetcd", "ratio", "floor"], rows)
    return ["## Latency", method, figures], medians


def measure_cpu(programs: Programs, options: argparse.Namespace) -> tuple[list[str], Rounds]:
    """Return the paragraphs about CPU time, and their rounds."""
    load = {"conns": MEMBERS, "keys": 100, "value_bytes": VALUE_BYTES, "seconds": options.seconds}
    millicores: dict[int, dict[str, list[float]]] = {rate: {} for rate in PUTS_PER_SECOND}
    with ExitStack() as stack:
        clusters = [_start_in_memory(stack, kind, programs) for kind in options.servers]
        for _, rate, cluster in product(range(options.rounds), PUTS_PER_SECOND, clusters):
            sample = run(programs, cluster, "steady-puts", rate=rate, **load)
            used = 1000 * sample.cpu_seconds / sample.seconds
            millicores[rate].setdefault(cluster.kind, []).append(used)
            progress(line([f"{rate} puts a second", cluster.kind, f"{used:.0f} millicores"]))
    method = (
        f"Three members without TLS take turns to get puts of {VALUE_BYTES} bytes, at even intervals. Their "
        "links have no delay, and their files are in memory. CPU is the user and system time of all three."
    )
    rows = [[rate, *side_by_side(servers)] for rate, servers in millicores.items()]
    figures = table(["puts a second"], ["millicores: Go", "pyetcd", "ratio"], rows)
    return ["## CPU", method, figures], {f"{rate} puts: millicores": one for rate, one in millicores.items()}


def _start_in_memory(stack: ExitStack, kind: str, programs: Programs) -> Cluster:
    cluster = Cluster(kind, programs, MEMBERS)
    directory = stack.enter_context(TemporaryDirectory(dir=slow_syncs.MEMORY))
    for member in cluster.members:
        stack.callback(member.discard, at_once=True)
        member.flags = [f"--data-dir={directory}/{member.name}"]
    cluster.start()
    return cluster


SECTIONS = {"latency": measure_latency, "cpu": measure_cpu}


def main() -> int:
    options = _parser().parse_args()
    programs = programs_of(options)
    paragraphs = [
        f"Each figure is the median of {options.rounds} alternating rounds of {options.seconds:g} s, with "
        "their range in parentheses. A ratio is pyetcd's median divided by Go's."
    ]
    rounds: Rounds = {}
    for section in options.only:
        text, measured = SECTIONS[section](programs, options)
        paragraphs += text
        rounds = {**rounds, **measured}
    print(write_page(options.out, programs, "A quiet cluster", *paragraphs))
    write_rounds(options.out, rounds)
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = parser_of("quiet", __doc__)
    add_choices(parser, "--only", list(SECTIONS))
    parser.add_argument("--rounds", type=int, default=3, help="of each server (default 3)")
    parser.add_argument("--seconds", type=float, default=4.0, help="of one round (default 4)")
    parser.set_defaults(scale=SCALE)
    return parser


if __name__ == "__main__":
    raise SystemExit(main())
