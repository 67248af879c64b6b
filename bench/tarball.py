"""`python -m bench.tarball`: measure Go etcd, the checkout and the tarball in alternating rounds.

Each round starts a member in an empty directory, calls its own `etcdctl get` as a script would, and loads it.
"""

from __future__ import annotations

import argparse
import dataclasses
import http.client
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path
from statistics import median

from bench.load import LoadFailed, run
from bench.pages import Rounds, add_out, median_and_range, table, write_page, write_rounds
from bench.programs import BUILT, REPOSITORY, NotBuilt, Programs, build
from bench.rounds import progress
from bench.servers import GO, PYETCD, Server, ServerFailed
from bench.workloads import SMALL_KEYS

UNPACKED = REPOSITORY / "build" / "release" / "tarball"
CALLS = 30
FIRST_PUT, ETCDCTL_GET = "start until the first put is answered, ms", "`etcdctl get`, ms"

Round = dict[str, float]


def one_round(kind: str, programs: Programs, seconds: float) -> Round:
    server = Server(kind, programs)
    try:
        began = time.monotonic()
        server.start()
        _put(server)
        figures = {FIRST_PUT: (time.monotonic() - began) * 1000}
        etcdctl = (BUILT if kind == GO else programs.pyetcd) / "etcdctl"
        figures[ETCDCTL_GET] = median(_get_ms(etcdctl, server) for _ in range(CALLS))
        run(programs, server, "fill", clients=8, keys=SMALL_KEYS)
        for load in ("put", "get"):
            sample = run(programs, server, load, seconds=seconds, keys=SMALL_KEYS, clients=64, conns=16)
            if sample.errors:
                raise LoadFailed(f"{sample.errors} operations of the load {load} failed")
            figures[f"{load}, 64 clients, per s"] = sample.throughput
            figures[f"{load}, server CPU, µs"] = sample.cpu_us_per_op
        return figures
    finally:
        server.discard()


def _put(server: Server) -> None:
    with closing(http.client.HTTPConnection(server.endpoint, timeout=60)) as connection:
        connection.request("POST", "/v3/kv/put", b'{"key": "aw==", "value": "dg=="}')
        if (status := connection.getresponse().status) != 200:
            raise ServerFailed(f"{server.kind} answered its first put with status {status}")


def _get_ms(etcdctl: Path, server: Server) -> float:
    began = time.monotonic()
    output = subprocess.check_output([etcdctl, f"--endpoints={server.endpoint}", "get", "k"])
    assert output == b"k\nv\n", output
    return (time.monotonic() - began) * 1000


def _table(rounds: Rounds) -> str:
    rows = []
    for measure, servers in rounds.items():
        ratio = median(servers["tarball"]) / median(servers[PYETCD])
        rows.append([measure, *map(median_and_range, servers.values()), f"{ratio:.2f}×"])
    return table([""], ["Go etcd", "checkout", "tarball", "tarball : checkout"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.tarball", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="rounds of each server (default 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of one load (default 3)")
    add_out(parser, "tarball")
    options = parser.parse_args()
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    if not (UNPACKED / "etcd").exists():
        sys.exit("There is no tarball yet: run `make tarball`.")
    programs = build(["etcdctl"])
    contestants = {
        GO: (GO, programs),
        PYETCD: (PYETCD, programs),
        "tarball": (PYETCD, dataclasses.replace(programs, pyetcd=UNPACKED)),
    }
    rounds: dict[str, dict[str, list[float]]] = {}
    for number in range(1, options.rounds + 1):
        for name, (kind, its_programs) in contestants.items():
            progress(f"round {number}/{options.rounds} {name}")
            for measure, value in one_round(kind, its_programs, options.seconds).items():
                rounds.setdefault(measure, {}).setdefault(name, []).append(value)
    title = "The tarball beside Go etcd and the checkout"
    method = f"Medians of {options.rounds} alternating rounds, with the range in parentheses."
    print(write_page(options.out, programs, title, method, _table(rounds)))
    write_rounds(options.out, rounds)


if __name__ == "__main__":
    try:
        main()
    except (NotBuilt, ServerFailed, LoadFailed) as error:
        sys.exit(str(error))
