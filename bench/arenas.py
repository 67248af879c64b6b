"""`python -m bench.arenas`: what it costs that a member's threads share one arena of glibc's allocator."""

from __future__ import annotations

import argparse
import os
from statistics import median

from bench.cluster import Cluster
from bench.load import Sample, run
from bench.pages import add_out, median_and_range, programs_of, table, write_page
from bench.process import anonymous_bytes
from bench.programs import Programs
from bench.rounds import progress, running
from bench.servers import PYETCD

LANES = 3
VALUE_BYTES = 4096
MIB = 1 << 20
GLIBC_ARENAS = 8 * (os.cpu_count() or 1)  # its default on 64 bits


def measure(programs: Programs, arenas: int, seconds: float) -> tuple[Sample, int]:
    """Return one round of puts at a new member, and its memory after them."""
    cluster = Cluster(PYETCD, programs, 1)
    [member] = cluster.members
    member.launcher = ["env", f"PYETCD_LANES={LANES}", f"MALLOC_ARENA_MAX={arenas}"]
    with running({PYETCD: cluster}):
        sample = run(programs, member, "put", clients=64, conns=18, value_bytes=VALUE_BYTES, seconds=seconds)
        return sample, anonymous_bytes(member.pid)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.arenas", description=__doc__)
    add_out(parser, "arenas")
    parser.add_argument("--arenas", type=int, nargs="+", default=[GLIBC_ARENAS, 1], help="to try")
    parser.add_argument("--rounds", type=int, default=10, help="of each setting (default 10)")
    parser.add_argument("--seconds", type=float, default=4.0, help="of one round (default 4)")
    parser.set_defaults(pyetcd=None)
    options = parser.parse_args()
    programs = programs_of(options)
    rounds: dict[int, list[tuple[Sample, int]]] = {arenas: [] for arenas in options.arenas}
    for arenas in options.arenas * options.rounds:
        rounds[arenas].append(measure(programs, arenas, options.seconds))
        progress(f"{arenas} arenas: {rounds[arenas][-1][0].cpu_us_per_op:.1f} µs a put")
    cpu = {arenas: [sample.cpu_us_per_op for sample, _ in seen] for arenas, seen in rounds.items()}
    rows = [
        [
            arenas,
            median_and_range([sample.throughput for sample, _ in seen]),
            median_and_range(cpu[arenas]),
            f"{median(cpu[arenas]) / median(cpu[options.arenas[0]]):.3f}×",
            median_and_range([memory / MIB for _, memory in seen]),
        ]
        for arenas, seen in rounds.items()
    ]
    method = (
        f"One member with {LANES} network threads serves puts of {VALUE_BYTES:,} bytes from 64 clients. The "
        f"settings take turns for {options.rounds} rounds of {options.seconds:g} s. Figures are medians, "
        f"with the range in parentheses. glibc would allow {GLIBC_ARENAS} arenas on this machine."
    )
    figures = table(["arenas"], ["puts a second", "CPU, µs per put", "ratio", "anonymous memory, MiB"], rows)
    print(write_page(options.out, None, "Arenas of the allocator", method, figures))


if __name__ == "__main__":
    main()
