"""`python -m bench.latency`: the latency of calls to three members whose links and syncs take time, as they
do between zones; pyetcd beside real etcd and the measured floor.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import product
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench import floor, slow_syncs
from bench.cluster import Cluster
from bench.load import LoadFailed, Sample, run
from bench.pages import (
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
from bench.relays import HOST, Relays
from bench.rounds import progress
from bench.tls_cluster import NICE


class Delays(NamedTuple):
    round_trip_seconds: float
    sync_seconds: float

    def __str__(self) -> str:
        return f"{self.round_trip_seconds * 1000:g} ms, {self.sync_seconds * 1000:g} ms"


CASES = {
    "zones": Delays(0.002, 0.002),
    "far-zones": Delays(0.004, 0.001),
    "slow-disks": Delays(0.001, 0.008),
    "regions": Delays(0.040, 0.002),
}
CALLS = ("put", "get", "event", "renewal")
MEMBERS = 3
VALUE_BYTES = 500


@contextmanager
def distant_cluster(kind: str, programs: Programs, delays: Delays) -> Iterator[Cluster]:
    """Start a cluster whose members reach each other only through relays. Raises ServerFailed."""
    cluster = Cluster(kind, programs, MEMBERS)
    with ExitStack() as stack:
        directory = stack.enter_context(TemporaryDirectory(dir=slow_syncs.MEMORY))
        ports = [member.peer_port for member in cluster.members]
        relays = stack.enter_context(closing(Relays(ports, delays.round_trip_seconds)))
        urls = {one.name: f"http://{HOST}:{relays.ports[one.peer_port]}" for one in cluster.members}
        for member in cluster.members:
            stack.callback(member.discard, at_once=True)
            member.launcher = [*slow_syncs.launcher(delays.sync_seconds), "nice", f"-n{NICE}"]
            member.initial_cluster = ",".join(f"{name}={url}" for name, url in urls.items())
            member.flags = [
                f"--initial-advertise-peer-urls={urls[member.name]}",
                f"--data-dir={directory}/{member.name}",
            ]
        cluster.start()
        yield cluster


def measure(programs: Programs, delays: Delays, options: argparse.Namespace) -> dict[str, list[Sample]]:
    """Return the rounds of each server. Raises ServerFailed or LoadFailed."""
    load = {"conns": MEMBERS, "keys": 300, "value_bytes": VALUE_BYTES}
    load |= {"seconds": options.seconds, "scale": options.scale}
    rounds: dict[str, list[Sample]] = {kind: [] for kind in options.servers}
    with ExitStack() as stack:
        clusters = [stack.enter_context(distant_cluster(kind, programs, delays)) for kind in rounds]
        for _, cluster in product(range(options.rounds), clusters):
            sample = run(programs, cluster, "random-calls", **load)
            if sample.errors:
                raise LoadFailed(f"{sample.errors} calls to {cluster.kind} failed with delays of {delays}")
            rounds[cluster.kind].append(sample)
            medians = [f"{call} {sample.parts[call].p50_us / 1000:.1f} ms" for call in CALLS]
            cores = sample.cpu_seconds / sample.seconds
            progress(line([delays, cluster.kind, *medians, f"{cores:.2f} cores"]))
    return rounds


def milliseconds(samples: Mapping[str, Sequence[Sample]], part: str, field: str) -> dict[str, list[float]]:
    """Return one latency of each round, by server. A round without such a call is left out."""
    return {
        kind: [getattr(sample.parts[part], field) / 1000 for sample in rounds if part in sample.parts]
        for kind, rounds in samples.items()
    }


def describe_load(scale: float) -> str:
    return (
        f"Three members without TLS get {300 * scale:g} puts of {VALUE_BYTES} bytes, {150 * scale:g} "
        f"linearizable gets and {50 * scale:g} renewals a second, each at a random moment and a random "
        "member."
    )


def main() -> int:
    options = _parser().parse_args()
    programs = programs_of(options)
    rows, medians = [], {}
    for case in options.cases:
        delays = CASES[case]
        floors = floor.measure(*delays)
        samples = measure(programs, delays, options)
        for call in CALLS:
            p50 = medians[f"{case}: {call}"] = milliseconds(samples, call, "p50_us")
            p99 = milliseconds(samples, call, "p99_us")
            forwarded = milliseconds(samples, f"{call} through a follower", "p50_us")
            cells = [*side_by_side(p50), *side_by_side(p99), *side_by_side(forwarded)]
            rows.append([delays, call, *cells, f"{floors[call] * 1000:.1f}"])
    method = (
        f"{describe_load(options.scale)} An event counts from the start of its put. The floor is that of "
        f"a call through a follower. Times are in ms, and each is the median of {options.rounds} alternating "
        f"rounds of {options.seconds:g} s, with their range in parentheses."
    )
    heads = []
    for figure in ("median", "p99", "median through a follower"):
        heads += [f"{figure}: Go", "pyetcd", "ratio"]
    figures = table(["round trip, sync", "call"], [*heads, "floor"], rows)
    print(write_page(options.out, programs, "Latency between distant members", method, figures))
    write_rounds(options.out, medians)
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = parser_of("latency", __doc__)
    add_choices(parser, "--cases", list(CASES))
    parser.add_argument("--rounds", type=int, default=3, help="of each server (default 3)")
    parser.add_argument("--seconds", type=float, default=5.0, help="of one round (default 5)")
    parser.add_argument("--scale", type=float, default=1.0, help="of the rates (default 1)")
    return parser


if __name__ == "__main__":
    raise SystemExit(main())
