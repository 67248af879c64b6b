"""Slow requests are logged as by etcd (CLUSTERS=go verifies that), with the phase that took the time."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import metrics_of
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import OURS

PAUSE_SECONDS = 0.4  # a request is slow from 0.1
ETCDS = {"trace_id", "operation", "detail", "duration", "start", "end", "steps", "step_count"}


def calls_started(member: Member) -> float:
    return sum(value for _, value in metrics_of(member).series("grpc_server_started_total"))


def delayed(cluster: Cluster, leader: Member, call: Callable[[], object]) -> object:
    """Return the call's result. The followers are frozen until it has been at the leader for a pause."""
    before = calls_started(leader)
    for member in cluster.others(leader):
        member.freeze()
    with ThreadPoolExecutor(1) as thread:
        pending = thread.submit(call)
        until(lambda: calls_started(leader) > before, "the call has arrived")
        time.sleep(PAUSE_SECONDS)
        for member in cluster.others(leader):
            member.thaw()
        return pending.result()


def trace(member: Member, operation: str, detail: str = "") -> dict[str, object]:
    """The first such line, which must come."""
    found: list[dict[str, object]] = []

    def there() -> bool:
        lines = (json.loads(line) for line in member.log.read_text().splitlines() if '"trace"' in line)
        found.extend(line for line in lines if line["operation"] == operation and detail in line["detail"])
        return bool(found)

    until(there, f"a trace of {operation}")
    return found[0]


def test_a_put_and_a_read_that_waited_for_the_others_say_so(mixture: str, start: Start) -> None:
    cluster = start(mixture, 3, unsafe_no_fsync=True)
    leader = cluster.leader()
    leader.client.put(b"a", b"1")
    delayed(cluster, leader, lambda: leader.client.put(b"slow", b"2"))
    put = trace(leader, "put", "key:slow")
    assert put.keys() >= ETCDS
    assert str(put["detail"]).startswith("{key:slow; req_size:9; response_revision:3; }")
    steps = put["steps"]
    assert isinstance(steps, list)
    assert steps[0].startswith("'process raft request'  (duration: ")
    if leader.kind == OURS:
        assert put["longest-phase"] == "raft"
        assert put.keys() >= {"queue", "raft", "fsync", "apply"}
    assert delayed(cluster, leader, lambda: leader.client.get(b"slow")) == b"2"
    read = trace(leader, "range")
    assert read.keys() >= ETCDS
    assert read["detail"] == "{range_begin:slow; range_end:; response_count:1; response_revision:3; }"
    steps = read["steps"]
    assert isinstance(steps, list)
    assert steps[0].startswith("'agreement among raft nodes before linearized reading'  (duration: ")
    assert trace(leader, "linearizableReadLoop").keys() >= ETCDS
