"""`python -m bench.headline`: compares pyetcd with real etcd on this machine, in ten minutes, without root.

Three members serve puts, and then linearizable gets, for a minute each while compactions run.
"""

from __future__ import annotations

import argparse
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import product

from bench.cluster import Cluster
from bench.load import LoadFailed, Sample, run
from bench.machine import describe
from bench.pages import add_out, programs_of, side_by_side, table, write_page, write_rounds
from bench.programs import Programs
from bench.report import as_rounds
from bench.results import Comparison
from bench.rounds import Settings, running, tell
from bench.servers import GO, KINDS, PYETCD, ServerFailed
from bench.workloads import CLUSTERED, CPU, LABELS, P99, THROUGHPUT, Workload
from pyetcd import EtcdError, connect

WORKLOADS = [one for one in CLUSTERED if one.name in ("cluster-put-64", "cluster-get-64")]
COMPACT_SECONDS = 10.0


@contextmanager
def compacting(cluster: Cluster) -> Iterator[None]:
    """Keep compacting to the revision of the time before, as Kubernetes does. Raises EtcdError at the end."""
    done = threading.Event()

    def compact() -> None:
        with connect(cluster.endpoint, timeout=60) as client:
            while True:
                revision = client.put("compacted", "").revision
                if done.wait(COMPACT_SECONDS):
                    return
                client.compact(revision)

    with ThreadPoolExecutor() as pool:
        compactions = pool.submit(compact)
        try:
            yield
        finally:
            done.set()
        compactions.result()


def measure(settings: Settings, kind: str, workload: Workload, value_bytes: int) -> Sample:
    """Run one round on a new cluster, so that no other is compacting meanwhile."""
    cluster = Cluster(kind, settings.programs, workload.members)
    size = {"keys": settings.keys, "value_bytes": value_bytes}
    with running({kind: cluster}):
        run(settings.programs, cluster, "fill", clients=8, **size)
        with compacting(cluster):
            options = {"seconds": settings.seconds, **size, **workload.options}
            return run(settings.programs, cluster, workload.load, **options)


def write(programs: Programs, options: argparse.Namespace, comparisons: Sequence[Comparison]) -> str:
    method = (
        f"The servers take turns for {options.rounds} rounds of {options.seconds:g} s, each on a new cluster "
        f"with {options.keys:,} keys and values of {options.value_bytes:,} bytes. A compaction begins every "
        f"{COMPACT_SECONDS:g} s. Figures are medians, with the range in parentheses. A ratio is pyetcd's "
        "median divided by Go's. Go's client runs on the same cores. CPU is the user and system time of all "
        "members."
    )
    rows = []
    cores = describe().cores
    for one in comparisons:
        for metric in (THROUGHPUT, P99, CPU):
            rows.append([one.title, LABELS[metric], cores, *side_by_side(one.rounds(metric))])
        rows.append([one.title, "failed calls", cores, one.errors[GO], one.errors[PYETCD], ""])
    figures = table(["workload", "measure"], ["cores", "Go", "pyetcd", "ratio"], rows)
    text = write_page(options.out, programs, "Requests beside compactions", method, figures)
    write_rounds(options.out, as_rounds(comparisons))
    return text


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench.headline", description=__doc__)
    add_out(parser, "headline")
    parser.add_argument("--rounds", type=int, default=2, help="of each server (default 2)")
    parser.add_argument("--seconds", type=float, default=60.0, help="of one round (default 60)")
    parser.add_argument("--keys", type=int, default=100_000, help="in the store (default 100000)")
    parser.add_argument("--value-bytes", type=int, default=1000, help="(default 1000)")
    parser.set_defaults(pyetcd=None)
    options = parser.parse_args()
    settings = Settings(programs_of(options), options.rounds, options.seconds, options.keys)
    comparisons = [Comparison(workload.name, workload.title) for workload in WORKLOADS]
    for number, (workload, comparison), kind in product(
        range(1, options.rounds + 1), list(zip(WORKLOADS, comparisons, strict=True)), KINDS
    ):
        try:
            sample = measure(settings, kind, workload, options.value_bytes)
        except (ServerFailed, LoadFailed, EtcdError) as error:
            raise SystemExit(f"{workload.title}, with {kind}: {error}") from None
        comparison.note_sample(kind, sample)
        tell(settings, workload.name, number, kind, sample)
    print(write(settings.programs, options, comparisons))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
