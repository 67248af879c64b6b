"""`python -m bench.large_values`: the CPU that one member with mutual TLS spends on a watch from the first
revision, a list and a defragmentation, when the values are large; pyetcd beside real etcd.
"""

from __future__ import annotations

import statistics
from contextlib import ExitStack
from itertools import product

from bench.pages import parser_of, programs_of, table, write_page
from bench.rounds import progress, settle
from bench.servers import GO, KINDS, PYETCD
from bench.tls_cluster import started

WORKLOADS = {"watches": "watch catch-up", "lists": "list", "defragment-alone": "defragmentation"}


def main() -> int:
    parser = parser_of("large_values", __doc__)
    parser.add_argument("--values", type=int, default=3000, help="in the store (default 3000)")
    parser.add_argument("--value-bytes", type=int, default=100_000, help="of one (default 100000)")
    parser.add_argument("--rounds", type=int, default=5, help="of each server (default 5)")
    options = parser.parse_args()
    programs = programs_of(options)
    values = {"keys": options.values, "value_bytes": options.value_bytes}
    seconds: dict[tuple[str, str], list[float]] = {}
    with ExitStack() as stack:
        clusters = [stack.enter_context(started(kind, programs, 1)) for kind in options.servers]
        for cluster in clusters:
            cluster.burden("fill", clients=4, **values)
            settle(cluster)
        for workload, _, cluster in product(WORKLOADS, range(options.rounds), clusters):
            sample = cluster.burden(workload, **values)
            seconds.setdefault((workload, cluster.kind), []).append(sample.cpu_seconds)
            progress(f"{workload} {cluster.kind:6}  CPU {sample.cpu_seconds:.2f} s in {sample.seconds:.2f} s")
    rows = []
    for workload, title in WORKLOADS.items():
        cpu = {kind: statistics.median(seconds[workload, kind]) for kind in options.servers}
        ratio = f"{cpu[PYETCD] / cpu[GO]:.2f}×" if cpu.get(GO) and PYETCD in cpu else ""
        rows.append([title, *(f"{cpu[kind]:.2f}" if kind in cpu else "" for kind in KINDS), ratio])
    method = (
        f"{options.values:,} values of {options.value_bytes:,} bytes, one member with mutual TLS. "
        f"Seconds of the member's CPU for one pass over all values, the median of {options.rounds} rounds."
    )
    figures = table(["work"], ["Go, s", "pyetcd, s", "ratio"], rows)
    print(write_page(options.out, programs, "Large values", method, figures))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
