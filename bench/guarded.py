"""`python -m bench.guarded`: what a put costs with authentication on, beside one with it off; pyetcd and real
etcd.

Each server is measured by turns: a round open, a round locked, on the same member. Locked, every client has
logged in as a user whose role may write the keys; a put then brings a token, and its permission is judged.
"""

from __future__ import annotations

import argparse
import statistics
from collections.abc import Sequence

import grpc
from google.protobuf.message import Message

from bench.load import Sample, run
from bench.pages import add_out, write_page
from bench.programs import Programs, build
from bench.rounds import progress
from bench.servers import GO, PYETCD, Server
from pyetcd.proto import rpc_pb2
from pyetcd.proto.rpc_pb2 import AuthenticateRequest, AuthenticateResponse

CLIENTS, CONNECTIONS = 64, 16
USER, PASSWORD = "writer", "secret"
ROOT_PASSWORD = "root"
CALL_SECONDS = 30
OPEN, LOCKED = "off", "on"

AUTH = "/etcdserverpb.Auth/"
SETUP: Sequence[tuple[str, Message]] = (
    ("UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password=ROOT_PASSWORD)),
    ("UserAdd", rpc_pb2.AuthUserAddRequest(name=USER, password=PASSWORD)),
    ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="writes")),
    (
        "RoleGrantPermission",
        rpc_pb2.AuthRoleGrantPermissionRequest(
            name="writes", perm={"permType": "READWRITE", "key": b"\0", "range_end": b"\0"}
        ),
    ),
    ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
    ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=USER, role="writes")),
)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.guarded", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="of each kind (default 5)")
    parser.add_argument("--seconds", type=float, default=3.0, help="of one round (default 3)")
    add_out(parser, "auth")
    options = parser.parse_args()
    programs = build()
    seen = {kind: measure(programs, kind, options.rounds, options.seconds) for kind in (PYETCD, GO)}
    method = (
        f"{CLIENTS} clients on {CONNECTIONS} connections, each logged in once; medians of rounds that "
        "alternate between off and on."
    )
    print(write_page(options.out, programs, "Puts with authentication on", method, table(seen)))


def measure(programs: Programs, kind: str, rounds: int, seconds: float) -> dict[str, list[Sample]]:
    server = Server(kind, programs)
    seen: dict[str, list[Sample]] = {OPEN: [], LOCKED: []}
    try:
        server.start()
        with grpc.insecure_channel(server.endpoint) as channel:
            for path, request in SETUP:
                ask(channel, path, request)
            put(programs, server, seconds, "")  # warm-up, not counted
            for number in range(rounds):
                seen[OPEN].append(put(programs, server, seconds, ""))
                ask(channel, "AuthEnable", rpc_pb2.AuthEnableRequest())
                seen[LOCKED].append(put(programs, server, seconds, f"{USER}:{PASSWORD}"))
                request = AuthenticateRequest(name="root", password=ROOT_PASSWORD)
                token = AuthenticateResponse.FromString(ask(channel, "Authenticate", request)).token
                ask(channel, "AuthDisable", rpc_pb2.AuthDisableRequest(), token)
                progress(f"{kind}: round {number + 1} of {rounds}")
    finally:
        server.discard()
    return seen


def put(programs: Programs, server: Server, seconds: float, user: str) -> Sample:
    options: dict[str, float | str] = {"clients": CLIENTS, "conns": CONNECTIONS, "seconds": seconds}
    if user:
        options["user"] = user
    return run(programs, server, "put", **options)


def ask(channel: grpc.Channel, path: str, request: Message, token: str = "") -> bytes:
    metadata = (("token", token),) if token else ()
    call = channel.unary_unary(AUTH + path)
    answer: bytes = call(request.SerializeToString(), metadata=metadata, timeout=CALL_SECONDS)
    return answer


def cost_us(samples: Sequence[Sample]) -> float:
    return statistics.median(sample.cpu_us_per_op for sample in samples)


def ratio(seen: dict[str, list[Sample]]) -> float:
    return cost_us(seen[LOCKED]) / cost_us(seen[OPEN])


def table(seen: dict[str, dict[str, list[Sample]]]) -> str:
    lines = [
        "| | authentication | puts, per s | CPU of the server, us a put | on to off |",
        "| --- | --- | ---: | ---: | ---: |",
    ]
    for kind, kinds in seen.items():
        for name, samples in kinds.items():
            rate = statistics.median(sample.throughput for sample in samples)
            beside = f"{ratio(kinds):.2f}x" if name == LOCKED else ""
            lines.append(f"| {kind} | {name} | {rate:,.0f} | {cost_us(samples):.1f} | {beside} |")
    return "\n".join(lines)


if __name__ == "__main__":
    main()
