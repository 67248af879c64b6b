"""`python -m bench.large_writes`: large writes over JSON, between regions, while a follower is down, and over
values that are not in memory; pyetcd beside real etcd. The last needs root and cgroup v1.
"""

from __future__ import annotations

import json
import time
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path
from tempfile import gettempdir
from urllib.request import ProxyHandler, build_opener

from bench.cluster import Cluster
from bench.databases import write_objects
from bench.disk_limit import cloud_volume
from bench.latency import CASES, distant_cluster
from bench.load import run
from bench.memory_limit import evict, limited
from bench.pages import line, parser_of, programs_of, side_by_side, table, write_page
from bench.programs import Programs
from bench.recovery import RECEIVED
from bench.rounds import progress, running
from pyetcd import connect
from pyetcd.client.txn import put, when

OPERATIONS, TRANSACTIONS = 5000, 20
VALUE_BYTES = 1_000_000
BURST, MISSED = 32, 100  # puts
STORED, REPLACED, MEMORY_BYTES = 1000, 100, 256 << 20
IDLE_SECONDS = 2.0  # before a burst


def json_transaction(kind: str, programs: Programs) -> float:
    """Return the milliseconds of CPU that one member spends on a large transaction in JSON."""
    keys = (b64encode(b"key-%d" % number).decode() for number in range(OPERATIONS))
    body = json.dumps({"success": [{"request_put": {"key": key, "value": key}} for key in keys]}).encode()
    cluster, opener = Cluster(kind, programs, 1), build_opener(ProxyHandler({}))
    cluster.members[0].flags.append(f"--max-txn-ops={OPERATIONS}")
    with running({kind: cluster}):
        before = cluster.cpu_seconds()
        for _ in range(TRANSACTIONS):
            with opener.open(f"http://{cluster.endpoint}/v3/kv/txn", body, timeout=60) as response:
                response.read()
        return (cluster.cpu_seconds() - before) * 1000 / TRANSACTIONS


def burst(kind: str, programs: Programs) -> float:
    """Return the milliseconds that idle, distant members need for some large puts at once."""
    with distant_cluster(kind, programs, CASES["regions"]) as cluster:
        time.sleep(IDLE_SECONDS)
        puts = run(programs, cluster.leader(), "put-each", keys=BURST, clients=BURST, value_bytes=VALUE_BYTES)
        return puts.seconds * 1000


def missed_writes(kind: str, programs: Programs) -> int:
    """Return the snapshots that a follower needs after it has missed some large puts."""
    cluster = Cluster(kind, programs, 3)
    with running({kind: cluster}):
        follower, _, leader = cluster.members
        follower.stop()
        run(programs, leader, "put-each", keys=MISSED, clients=1, value_bytes=VALUE_BYTES)
        follower.begin()
        follower.wait_healthy()
        return int(follower.metric(RECEIVED))


def cold_overwrite(kind: str, programs: Programs) -> float:
    """Return the milliseconds of a transaction that replaces large values which are only on the disk."""
    cluster = Cluster(kind, programs, 1)
    [member] = cluster.members
    with (
        limited(MEMORY_BYTES) as memory_limit,
        cloud_volume(Path(gettempdir())) as disk_limit,
        running({kind: cluster}),
    ):
        member.stop()
        write_objects(member.database, STORED, VALUE_BYTES)
        evict(member.database)
        member.launcher = [*memory_limit, *disk_limit]
        cluster.start()
        with connect(member.endpoint) as client:
            keys = (b"/registry/pods/namespace-%02d/pod-%08d" % (pod % 50, pod) for pod in range(REPLACED))
            began = time.monotonic()
            client.txn(when().then(*(put(key, b"small") for key in keys)), timeout=60)
            return (time.monotonic() - began) * 1000


MEASURES: dict[str, Callable[[str, Programs], float]] = {
    f"a JSON transaction of {OPERATIONS:,} puts, ms of CPU": json_transaction,
    f"a burst of {BURST} puts between regions, ms": burst,
    f"snapshots for a follower that has missed {MISSED} puts": missed_writes,
    f"a transaction that replaces {REPLACED} values on the disk, ms": cold_overwrite,
}


def main() -> int:
    parser = parser_of("large_writes", __doc__)
    parser.add_argument("--rounds", type=int, default=3, help="of each server (default 3)")
    options = parser.parse_args()
    programs = programs_of(options)
    rows = []
    for title, measure in MEASURES.items():
        rounds: dict[str, list[float]] = {kind: [] for kind in options.servers}
        for kind in options.rounds * list(rounds):
            rounds[kind].append(measure(kind, programs))
        rows.append([title, *side_by_side(rounds)])
        progress(line(rows[-1]))
    method = (
        "The JSON transaction has small keys and values, and goes to a single member. All other values have "
        f"{VALUE_BYTES:,} bytes. The puts go to the leader of three members. Between regions, the round trip "
        f"and a sync take {str(CASES['regions']).replace(',', ' and')}. The values on the disk are the first "
        f"of {STORED:,} at a single member, which has {MEMORY_BYTES >> 20} MiB of memory and a cloud volume. "
        f"Each figure is the median of {options.rounds} alternating rounds on new members, with their range "
        "in parentheses."
    )
    figures = table(["measure"], ["Go", "pyetcd", "ratio"], rows)
    print(write_page(options.out, programs, "Large writes", method, figures))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
