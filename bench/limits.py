"""`python -m bench.limits`: what a put costs under the limits of 1,000 prefixes and 1,000 users.

Two members with authentication on take the same load at the same moment, so that both meet the same machine.
One has a quota and a rate for each prefix, and a rate for each user. All are too high to refuse anything.
"""

from __future__ import annotations

import argparse
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc

import pyetcd
from bench.guarded import CLIENTS, CONNECTIONS, PASSWORD, SETUP, USER, ask, cost_us
from bench.load import Sample, run
from bench.pages import add_out, table, write_page
from bench.programs import build
from bench.servers import PYETCD, Server
from pyetcd.proto.limits import Kind, Limit
from pyetcd.proto.rpc_pb2 import AuthEnableRequest

KEYS = 20_000  # the load spreads them over these prefixes
PREFIXES = [b"/registry/pods/namespace-%02d/pod-%05d" % (n % 50, n // 50) for n in range(1000)]
USERS = [USER.encode(), *(b"user-%d" % n for n in range(999))]
PLENTY = 10**12
LIMITS = [
    *(Limit(kind, prefix, PLENTY) for prefix in PREFIXES for kind in (Kind.LIVE_BYTES, Kind.WRITE_RATE)),
    *(Limit(Kind.REQUEST_RATE, user, PLENTY) for user in USERS),
]


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.limits", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="(default 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of one round (default 3)")
    add_out(parser, "limits")
    options = parser.parse_args()
    programs = build()

    def put(server: Server) -> Sample:
        load = {"clients": CLIENTS, "conns": CONNECTIONS, "keys": KEYS, "seconds": options.seconds}
        return run(programs, server, "put", user=f"{USER}:{PASSWORD}", **load)

    with ExitStack() as stack, ThreadPoolExecutor(2) as pool:
        servers = [Server(PYETCD, programs), Server(PYETCD, programs)]
        for server, limits in zip(servers, ([], LIMITS), strict=True):
            stack.callback(server.discard)
            prepare(server, limits)
        _warm_up, *rounds = (list(pool.map(put, servers)) for _ in range(1 + options.rounds))
    without, under = (cost_us(samples) for samples in zip(*rounds, strict=True))
    rows = [["none", f"{without:.1f}", ""], [f"{len(LIMITS):,}", f"{under:.1f}", f"{under / without:.2f}x"]]
    figures = table(["limits"], ["CPU of the server, us a put", "to none"], rows)
    print(write_page(options.out, None, "Puts under limits", figures))


def prepare(server: Server, limits: list[Limit]) -> None:
    """Start a server, store the limits, and turn authentication on."""
    server.start()
    with pyetcd.connect(server.endpoint, timeout=60) as client:
        for limit in limits:
            client.put(limit.key, limit.value)
    with grpc.insecure_channel(server.endpoint) as channel:
        for path, request in (*SETUP, ("AuthEnable", AuthEnableRequest())):
            ask(channel, path, request)


if __name__ == "__main__":
    main()
