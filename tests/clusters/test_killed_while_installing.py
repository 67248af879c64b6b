"""A follower killed at any step of installing a snapshot matches the others after its next start."""

from __future__ import annotations

import time

from pyetcd.proto.rpc_pb2 import PutRequest, TxnRequest, TxnResponse
from tests.clusters.conftest import Start
from tests.clusters.members import READY, READY_SECONDS

LIMITS = {"snapshot_count": 100, "snapshot_catchup_entries": 10}
RECEIVING, SAVED, APPLYING = (
    "receiving database snapshot",
    "received and saved database snapshot",
    "applying snapshot",
)
# What it is killed at, and how much later. It needs the snapshot until its log has the marker.
KILLS = ((RECEIVING, 0.0), (RECEIVING, 0.02), (SAVED, 0.0), (APPLYING, 0.0), (APPLYING, 0.03))


def large(first: int) -> TxnRequest:
    request = TxnRequest()
    for number in range(first, first + 100):
        put = PutRequest(key=b"large/%06d" % number, value=bytes(1000))
        request.success.add().request_put.CopyFrom(put)
    return request


def test_a_follower_killed_while_it_installs_a_snapshot_goes_on(start: Start) -> None:
    cluster = start("ours", 3, **LIMITS)
    leader, behind = cluster.leader(), cluster.follower()
    for number in range(200):  # 20 MB
        leader.client.ask("KV/Txn", large(100 * number), TxnResponse)
    behind.kill()

    def fall_behind() -> None:
        for number in range(500):
            leader.client.put(b"many/%d" % (number % 50), b"%d" % number)

    def comes_to(step: str) -> bool:
        cluster.begin_restart(behind)
        if behind.output.wait(step, READY_SECONDS, unless=READY):
            return True
        behind.wait_ready()
        behind.kill()  # it has all it needs
        return False

    fall_behind()
    for step, later in KILLS:
        if not comes_to(step):
            if step == APPLYING:
                break
            # The last kill came late. A leader that has just sent a snapshot keeps its log, so another leads.
            [leader] = cluster.others(leader, behind)
            cluster.move_leader(leader)
            fall_behind()
            assert comes_to(step)
        time.sleep(later)  # into the midst of it
        behind.kill()
    cluster.restart(behind)
    leader.client.put(b"last", b"")
    cluster.same_hashes()
