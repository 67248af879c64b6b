"""`python -m bench.write_costs`: counts what one put costs three members; pyetcd beside real etcd.

It needs `perf` with the right to trace system calls, and `ss`.
"""

from __future__ import annotations

import re
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bench.pages import parser_of, programs_of, table, write_page
from bench.tls_cluster import TlsCluster, started

PUTS = 3000
EVENTS = {
    "thread switches": "context-switches",
    "system calls": "raw_syscalls:sys_enter",
    "syncs": "syscalls:sys_enter_fdatasync",
}


@contextmanager
def _counting(pids: Sequence[int]) -> Iterator[list[int]]:
    """Afterwards, the list has the number of each of `EVENTS`."""
    counts: list[int] = []
    command = ["perf", "stat", "-x,", "-e", ",".join(EVENTS.values()), "-p", ",".join(map(str, pids))]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as perf:
        try:
            yield counts
        finally:
            perf.send_signal(signal.SIGINT)
        report = perf.communicate()[1]
    counts += map(int, re.findall(r"^(\d+),", report, re.MULTILINE))
    if len(counts) != len(EVENTS):
        raise SystemExit(f"perf could not count: {report}")


def _peer_packets(cluster: TlsCluster) -> int:
    ports = " or ".join(f"sport = {member.peer_port}" for member in cluster.members)
    sockets = subprocess.check_output(["ss", "-ti", ports], text=True)
    return sum(map(int, re.findall(r"data_segs_(?:in|out):(\d+)", sockets)))


def _row(cluster: TlsCluster) -> list[str]:
    before = _peer_packets(cluster)
    with _counting([member.pid for member in cluster.members]) as counts:
        sample = cluster.burden("put-each", clients=1, keys=PUTS)
    counts.append(_peer_packets(cluster) - before)
    times = [f"{sample.cpu_us_per_op:,.0f}", f"{1e6 / sample.throughput:,.0f}"]
    return [cluster.kind, *(f"{count / PUTS:.1f}" for count in counts), *times]


def main() -> int:
    options = parser_of("write_costs", __doc__).parse_args()
    programs, rows = programs_of(options), []
    for kind in options.servers:
        with started(kind, programs, 3) as cluster:
            rows.append(_row(cluster))
    method = f"One client sends {PUTS:,} puts to a follower, one at a time, with mutual TLS."
    figures = table(["server"], [*EVENTS, "packets between members", "CPU, µs", "mean latency, µs"], rows)
    print(write_page(options.out, programs, "One put on three members", method, figures))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
