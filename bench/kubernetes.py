"""`python -m bench.kubernetes`: Kubernetes' load at fixed rates with mutual TLS, quiet and beside one greedy
client; pyetcd beside real etcd. Every case starts a new cluster. The page is rewritten after each.

python -m bench.kubernetes                                     the usual cases, with one member and three
python -m bench.kubernetes --cases quiet,puts --members 3      some cases
python -m bench.kubernetes --cases lists --pod-bytes 100000    a storm of lists of 1 GB
python -m bench.kubernetes --cases puts-alone --servers pyetcd --pyetcd OTHER/bin
                                                               a greedy client by itself, on another build
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product

from bench import disk
from bench.load import LoadFailed, Sample
from bench.pages import (
    Rounds,
    add_choices,
    line,
    median_and_range,
    parser_of,
    programs_of,
    table,
    write_page,
    write_rounds,
)
from bench.process import peak_memory
from bench.programs import Programs
from bench.rounds import progress
from bench.servers import KINDS, ServerFailed
from bench.tls_cluster import SLOW_SYNC_MS, TlsCluster, started

PUT_BYTES = 100_000
MIB = 1 << 20
BURST_UPDATES = 1000  # of pods in a second, at a scale of 1
ATTEMPTS = 3  # of a run in which the disk stalls
COMPACT_SECONDS = 150.0
QUIET, BURST, ALONE = "quiet", "burst", "-alone"
GREEDY = {"streams": 1, "lists": 8, "puts": 256, "watches": 50}  # the calls in flight
TITLES = {
    QUIET: "no other client",
    BURST: "a burst of pod updates",
    "streams": "an API server that starts again and again",
    "lists": "8 loops that list all pods",
    "puts": "256 puts of 100 KB in flight",
    "watches": "50 watches of all history",
}
CASES = (*TITLES, *(name + ALONE for name in GREEDY))
UPDATES, RENEWAL = ("node lease", "pod update"), "renewal"
P50, P99, FAILED = "p50, ms", "p99, ms", "failed calls"
CORES, PEAK, MOVED = "CPU, cores", "peak MiB of a member", "greedy client, MB/s"
HEADLINE = (P50, P99, FAILED, CORES, PEAK, MOVED)
LEGEND = """\
- Latencies are those of the slowest of three kinds of call: updates of node leases, updates of pods, and
  lease renewals. They count from the moment a call was due.
- A call fails after 5 s, so a latency of about 5,000 ms means that calls timed out. Failed calls are those
  of Kubernetes' load.
- CPU is that of all members. The peak is the anonymous memory of the largest one.
- The greedy client's rate counts its acknowledged puts, or all bytes that it has received."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """`ordinary` is Kubernetes' load. The operations of `greedy` are bytes."""

    members: int
    case: str
    kind: str
    ordinary: Sample | None
    greedy: Sample | None
    elections: int
    peak_bytes: int
    slow_syncs: int = 0

    @property
    def cores(self) -> float:
        timed = self.ordinary or self.greedy
        assert timed is not None, "every case has a load"
        return timed.cpu_seconds / timed.seconds


def measure(cluster: TlsCluster, case: str, options: argparse.Namespace) -> Outcome:
    pods = {"keys": options.pods, "value_bytes": options.pod_bytes}
    name = case.removesuffix(ALONE)
    ordinary = greedy = None

    def beside() -> None:
        nonlocal greedy
        if name in GREEDY:
            own = pods | {"value_bytes": PUT_BYTES} if name == "puts" else pods
            greedy = cluster.burden(f"greedy-{name}", clients=GREEDY[name], seconds=options.seconds, **own)
        else:
            time.sleep(options.seconds)

    rates = {"scale": options.scale}
    if case == BURST:
        rates["pod_updates"] = BURST_UPDATES
    if options.compaction and case != "watches":  # they need the history
        rates["compact_seconds"] = min(options.seconds, COMPACT_SECONDS)
    cluster.burden("fill", clients=4, **pods)
    disk.wait_until_calm()  # the last commit of the database also falls into this time
    changes, slow = cluster.leader_changes(), cluster.slow_syncs()
    with peak_memory([member.pid for member in cluster.members]) as peak:
        if case.endswith(ALONE):
            beside()
        else:
            ordinary = cluster.kubernetes(beside, **pods, **rates)
    elections, slow = cluster.leader_changes() - changes, cluster.slow_syncs() - slow
    return Outcome(len(cluster.members), case, cluster.kind, ordinary, greedy, elections, peak(), slow)


def without_stall(attempt: Callable[[], Outcome], attempts: int = ATTEMPTS) -> Outcome:
    """Repeat a run in which a log sync was slow. If every attempt has some, keep the one with the fewest."""
    outcomes = [attempt()]
    while outcomes[-1].slow_syncs and len(outcomes) < attempts:
        outcomes.append(attempt())
    return min(outcomes, key=lambda outcome: outcome.slow_syncs)


def _attempt(programs: Programs, kind: str, size: int, case: str, options: argparse.Namespace) -> Outcome:
    with started(kind, programs, size) as cluster:
        outcome = measure(cluster, case, options)
    progress(line(row(outcome)))
    return outcome


def failed_calls(load: Sample) -> str:
    return ", ".join(f"{part.errors:,} {name}" for name, part in load.parts.items() if part.errors) or "0"


def row(outcome: Outcome) -> list[object]:
    ordinary, greedy = outcome.ordinary, outcome.greedy
    latencies, moved = [""] * 5, [""] * 2
    if ordinary is not None:
        updates = (ordinary.parts[name] for name in UPDATES)
        latencies = [f"{part.p50_us / 1000:,.1f} / {part.p99_us / 1000:,.0f}" for part in updates]
        latencies += [f"{part.p99_us / 1000:,.0f}" for part in (ordinary.parts[RENEWAL], ordinary)]
        latencies.append(failed_calls(ordinary))
    if greedy is not None:
        moved = [f"{greedy.throughput / 1e6:,.1f}", f"{greedy.errors:,}"]
    cost = [outcome.elections, outcome.slow_syncs, f"{outcome.cores:.3f}", f"{outcome.peak_bytes / MIB:,.0f}"]
    return [outcome.members, outcome.case, outcome.kind, *latencies, *cost, *moved]


def figures(outcome: Outcome) -> dict[str, float]:
    """Return those of the `HEADLINE` figures that the run has."""
    found = {CORES: outcome.cores, PEAK: outcome.peak_bytes / MIB}
    if outcome.ordinary is not None:
        parts = [outcome.ordinary.parts[name] for name in (*UPDATES, RENEWAL)]
        found[P50] = max(part.p50_us for part in parts) / 1000
        found[P99] = max(part.p99_us for part in parts) / 1000
        found[FAILED] = outcome.ordinary.errors
    if outcome.greedy is not None:
        found[MOVED] = outcome.greedy.throughput / 1e6
    return found


def as_rounds(outcomes: Sequence[Outcome]) -> Rounds:
    rounds: dict[str, dict[str, list[float]]] = {}
    for one in outcomes:
        for name, value in figures(one).items():
            servers = rounds.setdefault(f"{one.members} members, {one.case}: {name}", {})
            servers.setdefault(one.kind, []).append(value)
    return rounds


def headline(outcomes: Sequence[Outcome]) -> Iterator[list[object]]:
    """Yield a row for each case and server, with the median and the range of its runs."""
    for members, case, kind in product((3, 1), TITLES, KINDS):
        runs = [
            figures(one) for one in outcomes if (one.members, one.case, one.kind) == (members, case, kind)
        ]
        if runs:
            cells = [median_and_range([run[name] for run in runs if name in run]) for name in HEADLINE]
            yield [members, TITLES[case], kind, *cells]


def _method(options: argparse.Namespace) -> str:
    compaction = "No run has a compaction, which Kubernetes asks for only every few minutes."
    if options.compaction:
        compaction = "Each run has a compaction, except beside the watches of all history."
    stalls = "Every run counts, also one in which the disk stalled."
    if options.attempts > 1:
        stalls = f"Of up to {options.attempts} attempts at a run, the one with the fewest slow syncs counts."
    return (
        f"The load has {options.scale:g} times the rates of 5,000 nodes, on {options.pods:,} of their "
        f"150,000 pods, of {options.pod_bytes:,} bytes each, with mutual TLS. The servers take turns for "
        f"{options.runs} runs of {options.seconds:g} s, each on a new cluster. {compaction} {stalls}\n\n"
        "All members and clients share the cores and one disk, so a greedy client overloads the machine. "
        "Go etcd could use more cores, while pyetcd runs its logic on one. Both get the same flags and no "
        "memory limit. A real API server also limits its own clients, which this load leaves out."
    )


def write(
    programs: Programs, options: argparse.Namespace, outcomes: Sequence[Outcome], failures: Sequence[str]
) -> str:
    every = [f"{name} p50 / p99, ms" for name in UPDATES]
    every += ["renewal p99, ms", "delay within the client p99, ms", FAILED, "elections"]
    every += [f"log syncs above {SLOW_SYNC_MS} ms", CORES, PEAK, MOVED, "its failed calls"]
    text = write_page(
        options.out,
        programs,
        "Kubernetes' load",
        _method(options),
        "## The median of the runs, and their range",
        table(["members", "beside Kubernetes' load", "server"], HEADLINE, headline(outcomes)),
        LEGEND,
        "## Every run",
        table(["members", "case", "server"], every, map(row, outcomes)),
        *failures,
    )
    write_rounds(options.out, as_rounds(outcomes))
    return text


def main() -> int:
    options = _parser().parse_args()
    programs = programs_of(options)
    outcomes: list[Outcome] = []
    failures: list[str] = []
    for _, size, case, kind in product(range(options.runs), options.members, options.cases, options.servers):
        attempt = partial(_attempt, programs, kind, int(size), case, options)
        try:
            outcomes.append(without_stall(attempt, options.attempts))
        except (ServerFailed, LoadFailed, OSError) as error:  # a member may have been killed
            progress(str(error))
            failures.append(f"The case {case} with {size} of {kind} could not be completed.")
        write(programs, options, outcomes, failures)
    print(write(programs, options, outcomes, failures))
    return 1 if failures else 0


def _parser() -> argparse.ArgumentParser:
    parser = parser_of("kubernetes", __doc__)
    add_choices(parser, "--cases", CASES, list(TITLES))
    add_choices(parser, "--members", ("3", "1"))
    parser.add_argument("--runs", type=int, default=3, help="of each case (default 3)")
    parser.add_argument("--attempts", type=int, default=ATTEMPTS, help="of a run with slow syncs (default 3)")
    parser.add_argument("--seconds", type=float, default=30.0, help="of one case (default 30)")
    parser.add_argument("--no-compaction", dest="compaction", action="store_false", help="during a run")
    parser.add_argument("--scale", type=float, default=0.5, help="of the rates of 5,000 nodes (default 0.5)")
    parser.add_argument("--pods", type=int, default=10_000, help="in the store (default 10000)")
    parser.add_argument("--pod-bytes", type=int, default=10_000, help="of one pod (default 10000)")
    return parser


if __name__ == "__main__":
    raise SystemExit(main())
