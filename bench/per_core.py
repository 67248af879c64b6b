"""`python -m bench.per_core`: the requests that one core of server time answers at saturation; pyetcd beside
real etcd. It needs `h2load`, from Debian's package nghttp2-client.

etcd's Go client needs more CPU for a request than pyetcd does, so on shared cores it cannot saturate it.
h2load can, but it repeats one request, has no client certificate, and does not look at gRPC's status. So
there is one key and no TLS, and the members' own metrics count the successful calls.
"""

from __future__ import annotations

import shutil
import subprocess
import time
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.cluster import Cluster
from bench.load import LoadFailed
from bench.pages import add_choices, parser_of, programs_of, side_by_side, table, write_page
from bench.rounds import progress, running
from pyetcd.proto.rpc_pb2 import PutRequest, RangeRequest

CONNECTIONS, STREAMS = 12, 32  # of all members together; on each connection
KEY, VALUE_BYTES = b"/registry/pods/namespace/pod", 256
REQUESTS = {  # the put comes first, so that the get finds its key
    "put": ("Put", PutRequest(key=KEY, value=bytes(VALUE_BYTES)).SerializeToString()),
    "linearizable get": ("Range", RangeRequest(key=KEY).SerializeToString()),
}


class Rate(NamedTuple):
    per_core: float
    per_second: float


def saturate(cluster: Cluster, method: str, request: bytes, seconds: float) -> Rate:
    def answered() -> float:
        label = f'grpc_code="OK",grpc_method="{method}"'
        return sum(member.metric("grpc_server_handled_total", label) for member in cluster.members)

    with TemporaryDirectory() as directory:
        body = Path(directory, "body")
        body.write_bytes(b"\0" + len(request).to_bytes(4, "big") + request)
        command = ["h2load", f"--data={body}", f"--duration={seconds * 1000:.0f}ms"]
        command += [f"--clients={CONNECTIONS // len(cluster.members)}", f"--max-concurrent-streams={STREAMS}"]
        command += ["--header=content-type: application/grpc", "--header=te: trailers"]
        urls = [f"http://{member.endpoint}/etcdserverpb.KV/{method}" for member in cluster.members]
        calls, cpu, began = answered(), cluster.cpu_seconds(), time.monotonic()
        loads = [subprocess.Popen([*command, url], stdout=subprocess.DEVNULL) for url in urls]
        statuses = [load.wait() for load in loads]
    took, cpu = time.monotonic() - began, cluster.cpu_seconds() - cpu
    calls = answered() - calls
    if any(statuses) or not calls:
        raise LoadFailed(f"h2load against {cluster.kind} ended with {statuses} after {calls:.0f} answers")
    return Rate(calls / cpu, calls / took)


def main() -> int:
    parser = parser_of("per_core", __doc__)
    add_choices(parser, "--members", ("1", "3"))
    parser.add_argument("--rounds", type=int, default=3, help="of each server (default 3)")
    parser.add_argument("--seconds", type=float, default=2.0, help="of one round (default 2)")
    options = parser.parse_args()
    if shutil.which("h2load") is None:
        raise SystemExit("This benchmark needs h2load on the PATH. Debian has it in nghttp2-client.")
    programs = programs_of(options)
    rows = []
    for size in options.members:
        clusters = {kind: Cluster(kind, programs, int(size)) for kind in options.servers}
        with running(clusters):
            for title, (method, request) in REQUESTS.items():
                rates: dict[str, list[Rate]] = {kind: [] for kind in clusters}
                for _, kind in product(range(options.rounds), clusters):
                    rates[kind].append(rate := saturate(clusters[kind], method, request, options.seconds))
                    progress(f"{title} with {size} of {kind:6}  {rate.per_core:,.0f} per core")
                per_core = side_by_side({kind: [one.per_core for one in rates[kind]] for kind in rates})
                per_second = side_by_side({kind: [one.per_second for one in rates[kind]] for kind in rates})
                rows.append([size, title, *per_core, *per_second])
    told = (
        f"h2load keeps {CONNECTIONS * STREAMS} requests in flight on {CONNECTIONS} connections, without TLS, "
        f"for one key with {VALUE_BYTES} bytes. Requests per core are those per second of all members' CPU. "
        f"Each figure is the median of {options.rounds} rounds of {options.seconds:g} s, with their range."
    )
    heads = ["per core: Go", "pyetcd", "ratio", "per second: Go", "pyetcd", "ratio"]
    figures = table(["members", "request"], heads, rows)
    print(write_page(options.out, programs, "Requests per core", told, figures))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
