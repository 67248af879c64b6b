"""Defines the workloads: their names for `--only`, their load options and their targets.

The `REPEATED` workloads repeat one operation for some seconds on a small key space. The `LARGE` ones share
one large data set. `CLUSTERED` and `ELECT` run against clusters.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

SMALL_KEYS = 10_000

# The metrics. Higher is better for throughput, and lower for all others.
THROUGHPUT, P50, P99, CPU = "throughput", "p50_us", "p99_us", "cpu_us"
MEMORY, RESTART, LATE, ELECTION = "memory_mib", "restart_s", "late_s", "election_s"
START = "start_s"
LOOP, WIRE = "loop_us", "wire_us"  # CPU per operation in these threads; only pyetcd has them
HIGHER_IS_BETTER = frozenset({THROUGHPUT})

LABELS = {
    THROUGHPUT: "throughput, per s",
    P50: "p50, µs",
    P99: "p99, µs",
    CPU: "server CPU, µs per operation",
    MEMORY: "anonymous memory, MiB",
    RESTART: "restart, s",
    LATE: "last key gone after its time, s",
    ELECTION: "until another leads, s",
    START: "until it serves, s",
}


@dataclass(frozen=True, slots=True)
class Workload:
    """One workload. With `filled`, the key space is written before the first round. `options` are passed to
    the load generator. `members` is the cluster size; connections are spread over the members in turn."""

    name: str
    title: str
    load: str
    options: Mapping[str, float] = field(default_factory=dict)
    filled: bool = False
    members: int = 1


REPEATED = (
    Workload("put-1", "put, 1 client", "put", {"clients": 1, "conns": 1}),
    Workload("put-64", "put, 64 clients", "put", {"clients": 64, "conns": 16}),
    Workload("put-256", "put, 256 clients", "put", {"clients": 256, "conns": 64}),
    Workload("get-64", "linearizable get, 64 clients", "get", {"clients": 64, "conns": 16}, True),
    Workload(
        "get-serializable-64",
        "serializable get, 64 clients",
        "get-serializable",
        {"clients": 64, "conns": 16},
        True,
    ),
    Workload("txn-64", "txn as Kubernetes updates, 64 clients", "txn", {"clients": 64, "conns": 16}, True),
    Workload("list-1000", "list of 1,000 keys, 8 clients", "list", {"clients": 8, "conns": 4}, True),
    Workload("watch-100", "events to 100 watchers", "watch", {"watchers": 100, "conns": 8}),
    Workload("watch-1000", "events to 1,000 watchers", "watch", {"watchers": 1000, "conns": 8}),
    Workload("lease-64", "lease grant + keep-alive, 64 clients", "lease", {"clients": 64, "conns": 16}),
    Workload("keepalive-64", "keep-alive on 64 streams", "keepalive", {"clients": 64, "conns": 16}),
)

MEMBERS = 3
CLUSTERED = (
    Workload(
        "cluster-put-64", "3 members: put, 64 clients", "put", {"clients": 64, "conns": 18}, False, MEMBERS
    ),
    Workload(
        "cluster-put-256", "3 members: put, 256 clients", "put", {"clients": 256, "conns": 63}, False, MEMBERS
    ),
    Workload(
        "cluster-get-64",
        "3 members: linearizable get, 64 clients",
        "get",
        {"clients": 64, "conns": 18},
        True,
        MEMBERS,
    ),
)
ELECT = "cluster-elect"
ELECT_TITLE = "3 members: a new leader after kill -9"
ELECTIONS_PER_ROUND = 4  # election timeouts are random, from one to two seconds, so it takes many

TOGETHER = "cluster-restart"
TOGETHER_TITLE = "3 members, killed and started together"
FIRST_START = "start"
FIRST_START_TITLE = "one member in an empty directory"
SLOW_START = "start-throttled"
SLOW_START_TITLE = "one member in an empty directory, at a tenth of a core"

LARGE = {
    "memory": "{keys} keys: memory after they were written",
    "memory-restarted": "{keys} keys: memory after a restart",
    "restart": "{keys} keys: restart until the first read",
    "stream": "{keys} keys through one RangeStream",
    "page": "{keys} keys at an old revision, 500 a page, others writing",
}
EXPIRE = "expire"
EXPIRE_TITLE = "{leases} leases that end together"
LEASES_PER_KEY = 1 / 20  # 50,000 at a million keys

ALONE = (FIRST_START, SLOW_START, *(workload.name for workload in REPEATED), *LARGE, EXPIRE)
CLUSTERS = (*(workload.name for workload in CLUSTERED), ELECT, TOGETHER)
NAMES = (*ALONE, *CLUSTERS)
GROUPS = {"alone": ALONE, "clusters": CLUSTERS}


@dataclass(frozen=True, slots=True)
class Target:
    """A bound on the ratio pyetcd : Go or, with `absolute`, on pyetcd's own figure."""

    name: str
    metric: str
    bound: float
    absolute: bool = False

    @property
    def at_least(self) -> bool:
        return self.metric in HIGHER_IS_BETTER


TARGETS = (
    Target("put-64", CPU, 0.5),
    Target("put-64", THROUGHPUT, 1.2),
    Target("txn-64", CPU, 0.5),
    Target("txn-64", THROUGHPUT, 1.2),
    Target("get-64", CPU, 0.6),
    Target("get-64", THROUGHPUT, 1.2),
    Target("get-serializable-64", CPU, 0.6),
    Target("get-serializable-64", THROUGHPUT, 1.2),
    Target("list-1000", THROUGHPUT, 1.0),
    Target("watch-1000", THROUGHPUT, 1.0),
    Target("memory", MEMORY, 0.8),
    Target("memory-restarted", MEMORY, 0.8),
    Target("restart", RESTART, 1.5),
    Target(FIRST_START, START, 0.35, absolute=True),
    Target(SLOW_START, START, 2.0),
    Target(TOGETHER, START, 1.5, absolute=True),
    Target("page", THROUGHPUT, 20.0),
    Target("expire", LATE, 5.0, absolute=True),
    Target("stream", THROUGHPUT, 1.0),
    Target("cluster-put-64", THROUGHPUT, 1.5),
    Target("cluster-put-64", CPU, 0.5),
    Target("cluster-put-256", THROUGHPUT, 1.5),
    Target("cluster-put-256", CPU, 0.5),
    Target("cluster-get-64", THROUGHPUT, 1.2),
    Target(ELECT, ELECTION, 1.1),  # as fast as Go: these medians vary by a tenth by chance
)
