"""`python -m bench.large_writes`: large writes over JSON, between regions, and while a follower is down;
pyetcd beside real etcd.
"""

from __future__ import annotations

import json
import time
from base64 import b64encode
from collections.abc import Callable
from urllib.request import ProxyHandler, build_opener

from bench.cluster import Cluster
from bench.latency import CASES, distant_cluster
from bench.load import run
from bench.pages import line, parser_of, programs_of, side_by_side, table, write_page
from bench.programs import Programs
from bench.recovery import RECEIVED
from bench.rounds import progress, running

OPERATIONS, TRANSACTIONS = 5000, 20
VALUE_BYTES = 1_000_000
BURST, MISSED = 32, 100  # puts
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


MEASURES: dict[str, Callable[[str, Programs], float]] = {
    f"a JSON transaction of {OPERATIONS:,} puts, ms of CPU": json_transaction,
    f"a burst of {BURST} puts between regions, ms": burst,
    f"snapshots for a follower that has missed {MISSED} puts": missed_writes,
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
        f"The transaction has small keys and values, and goes to a single member. All other puts have "
        f"{VALUE_BYTES:,} bytes, and go to the leader of three members. Between regions, the round trip and "
        f"a sync take {str(CASES['regions']).replace(',', ' and')}. Each figure is the median of "
        f"{options.rounds} alternating rounds on new members, with their range in parentheses."
    )
    figures = table(["measure"], ["Go", "pyetcd", "ratio"], rows)
    print(write_page(options.out, programs, "Large writes", method, figures))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
