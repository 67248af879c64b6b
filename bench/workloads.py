"""Defines the workloads: their names for `--only` and their load options.

The `REPEATED` workloads repeat one operation for some seconds on a small key space. The `LARGE` ones share
one large data set. `CLUSTERED` and `ELECT` run against clusters.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

SMALL_KEYS = 10_000

# The metrics. Higher is better for throughput, and lower for all others.
THROUGHPUT, P50, P99, CPU = "throughput", "p50_us", "p99_us", "cpu_us"
MEMORY, RESTART, LATE, ELECTION = "memory_mib", "restart_s", "late_s", "election_s"
START, DURATION, WORK, SLOWEST = "start_s", "duration_s", "cpu_s", "slowest_ms"
LOOP, WIRE = "loop_us", "wire_us"  # CPU per operation in these threads; only pyetcd has them
KERNEL, LOAD = "kernel_us", "load_us"  # per operation: pyetcd's system time, and the load generator's CPU

LABELS = {
    THROUGHPUT: "throughput, per s",
    P50: "p50, µs",
    P99: "p99, µs",
    CPU: "server CPU, µs per operation",
    LOOP: "CPU of the loop's thread, µs",
    WIRE: "CPU of the wire's busiest thread, µs",
    MEMORY: "anonymous memory, MiB",
    RESTART: "restart, s",
    LATE: "last key gone after its time, s",
    ELECTION: "until another leads, s",
    START: "until it serves, s",
    DURATION: "duration, s",
    WORK: "server CPU, s",
    SLOWEST: "slowest request, ms",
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
    Workload("get-1", "linearizable get, 1 client", "get", {"clients": 1, "conns": 1}, True),
    Workload("get-64", "linearizable get, 64 clients", "get", {"clients": 64, "conns": 16}, True),
    Workload("get-256", "linearizable get, 256 clients", "get", {"clients": 256, "conns": 64}, True),
    Workload(
        "get-serializable-64",
        "serializable get, 64 clients",
        "get-serializable",
        {"clients": 64, "conns": 16},
        True,
    ),
    Workload("txn-64", "txn as Kubernetes updates, 64 clients", "txn", {"clients": 64, "conns": 16}, True),
    Workload("txn-256", "txn as Kubernetes updates, 256 clients", "txn", {"clients": 256, "conns": 64}, True),
    Workload("txn-large", "txn of 128 puts, 8 clients", "txn-128", {"clients": 8, "conns": 4}),
    Workload("list-1000", "list of 1,000 keys, 8 clients", "list", {"clients": 8, "conns": 4}, True),
    Workload("watch-100", "events to 100 watchers", "watch", {"watchers": 100, "conns": 8}),
    Workload("watch-1000", "events to 1,000 watchers", "watch", {"watchers": 1000, "conns": 8}),
    Workload("watch-stuck", "events to 100 watchers beside a stuck one", "watch-stuck", {"conns": 9}),
    Workload("watch-create", "creating 10,000 watchers", "watch-create", {"watchers": 10_000, "conns": 16}),
    Workload(
        "watch-create-many",
        "creating 100,000 watchers on 1,000 connections",
        "watch-create",
        {"watchers": 100_000, "conns": 1000},
    ),
    Workload("lease-64", "lease grant + keep-alive, 64 clients", "lease", {"clients": 64, "conns": 16}),
    Workload("keepalive-64", "keep-alive on 64 streams", "keepalive", {"clients": 64, "conns": 16}),
)

MEMBERS = 3
# Connections by workload. Several are a multiple of MEMBERS, so that all members get the same share.
_SPREAD = {
    "put-1": 1,
    "put-64": 18,
    "put-256": 63,
    "get-1": 1,
    "get-64": 18,
    "txn-64": 18,
    "watch-100": 9,
    "lease-64": 18,
}
CLUSTERED = tuple(
    replace(
        one,
        name=f"cluster-{one.name}",
        title=f"{MEMBERS} members: {one.title}",
        options={**one.options, "conns": _SPREAD[one.name]},
        members=MEMBERS,
    )
    for one in REPEATED
    if one.name in _SPREAD
)
ARCHIVE = "archive"  # pyetcd with and without --archive; it has a results file of its own
ELECT = "cluster-elect"
ELECT_TITLE = "3 members: a new leader after kill -9"
ELECTIONS_PER_ROUND = 4  # election timeouts are random, from one to two seconds, so it takes many

CATCH_UP = "cluster-catch-up"
CATCH_UP_TITLE = "3 members, {keys} keys: a follower starts and catches up by a snapshot"
LIST_LEASES, NEW_LEADER = "cluster-list-leases", "cluster-new-leader"
MANY_LEASES = {
    LIST_LEASES: "3 members: listing {leases} leases",
    NEW_LEADER: "3 members, {leases} leases: renewals while the leader changes",
}

TOGETHER = "cluster-restart"
TOGETHER_TITLE = "3 members, killed and started together"
FIRST_START = "start"
FIRST_START_TITLE = "one member in an empty directory"
SLOW_START = "start-throttled"
SLOW_START_TITLE = "one member in an empty directory, at a tenth of a core"
STARTS_PER_ROUND = 4  # Go waits for a random election timeout, so it takes several

LARGE = {
    "memory-fresh": "memory of an empty member",
    "memory": "{keys} keys: memory after they were written",
    "memory-restarted": "{keys} keys: memory after a restart",
    "restart": "{keys} keys: restart until the first read",
    "stream": "{keys} keys through one RangeStream",
    "keys-only": "{keys} keys without values, in one request",
    "large-pages": "{keys} keys, 10,000 a page",
    "page": "{keys} keys at an old revision, 500 a page, others writing",
    "defragment": "{keys} keys: defragmentation, others writing",
    "memory-deleted": "{keys} keys: memory after one request has deleted them, in one round",
}
WATCHERS, WATCHERS_PER_CONNECTION = 100_000, 100
WATCHER_MEMORY = "memory-watchers"
WATCHER_MEMORY_TITLE = "memory with 100,000 watchers on 1,000 connections"
EXPIRE = "expire"
EXPIRE_TITLE = "{leases} leases that end together, in one round"
LEASES_PER_KEY = 1 / 20  # 50,000 at a million keys

ALONE = (FIRST_START, SLOW_START, *(workload.name for workload in REPEATED), *LARGE, WATCHER_MEMORY, EXPIRE)
CLUSTERS = (*(workload.name for workload in CLUSTERED), ELECT, TOGETHER, CATCH_UP, *MANY_LEASES)
NAMES = (*ALONE, *CLUSTERS, ARCHIVE)
GROUPS = {"alone": ALONE, "clusters": CLUSTERS}
