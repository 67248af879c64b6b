"""Whatever happens to the leader, a write is applied at most once, and exactly once if it was acknowledged.

`CLUSTERS_FAULTS` sets the number of faults in each cluster. `CLUSTERS_RELEASE` names a folder with the `etcd`
of another release. That adds clusters with one such member, and the rolling upgrade then starts from it.
"""

from __future__ import annotations

import os
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, cycle, islice, product
from pathlib import Path

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import PutRequest, RequestOp, TxnRequest, TxnResponse
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import BUILD_SECONDS, SEED
from tests.clusters.members import Member
from tests.clusters.programs import GO, OTHER_RELEASE, OURS, RELEASE_FOLDER
from tests.support.clusters.faults import Fault, cut, freeze, kill, recover, stall

FAULT_COUNT = int(os.environ.get("CLUSTERS_FAULTS", "3"))
SECONDS_PER_FAULT = 60
WRITERS_PER_MEMBER = 4
PAUSE_SECONDS = 0.02
CALL_SECONDS = 4.0  # a caller still waits when the next leader has been elected
COUNTER = b"counter"


class Counting:
    """Sends transactions that each put a new key and the counter. A key's version counts its puts."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._numbers = count()
        self._done = threading.Event()
        self.acknowledged: dict[bytes, int] = {}  # the revision of each key

    @contextmanager
    def running(self) -> Iterator[None]:
        members = self._cluster.members * WRITERS_PER_MEMBER
        with ThreadPoolExecutor(len(members)) as pool:
            writers = [pool.submit(self._keep_writing, member) for member in members]
            try:
                yield
            finally:
                self._done.set()
        for writer in writers:
            writer.result()

    def _keep_writing(self, member: Member) -> None:
        while not self._done.wait(PAUSE_SECONDS):
            key = b"request/%d" % next(self._numbers)
            puts = [RequestOp(request_put=PutRequest(key=each)) for each in (key, COUNTER)]
            try:
                answer = member.client.ask("KV/Txn", TxnRequest(success=puts), TxnResponse, CALL_SECONDS)
            except grpc.RpcError:
                continue  # it may or may not be applied
            self.acknowledged[key] = answer.header.revision

    def wait_for_writes(self) -> None:
        wanted = len(self.acknowledged) + 10 * WRITERS_PER_MEMBER
        until(lambda: len(self.acknowledged) >= wanted, "more acknowledged writes")

    def check(self) -> None:
        self._cluster.same_hashes()
        stored = {kv.key: kv for kv in self._cluster.leader().client.range(b"\0", b"\0").kvs}
        counter = stored.pop(COUNTER)
        assert [key for key, kv in stored.items() if kv.version != 1] == []
        assert counter.version == len(stored)
        assert self.acknowledged.items() - {(key, kv.mod_revision) for key, kv in stored.items()} == set()


def transfer(cluster: Cluster, leader: Member) -> None:
    cluster.move_leader(cluster.others(leader)[0])


@pytest.mark.timeout(BUILD_SECONDS + FAULT_COUNT * SECONDS_PER_FAULT)
@pytest.mark.parametrize("third", [OURS, GO, OTHER_RELEASE] if RELEASE_FOLDER else [OURS, GO])
@pytest.mark.parametrize("faults", [(kill, freeze, transfer), (cut, stall)], ids=["process", "links"])
def test_no_write_is_lost_or_applied_twice_when_leaders_fail(
    faults: tuple[Fault, ...], third: str, tmp_path: Path
) -> None:
    chance = random.Random(SEED)
    # A proxy would hide that the port of a killed member refuses connections.
    with Cluster(tmp_path, [OURS, OURS, third], proxied=kill not in faults) as cluster:
        counting = Counting(cluster)
        with counting.running():
            for fault in islice(cycle(faults), FAULT_COUNT):
                leader = chance.choice(cluster.members)  # elections alone may favour one kind
                cluster.move_leader(leader)
                counting.wait_for_writes()
                fault(cluster, leader)
                cluster.leader(cluster.others(leader))
                counting.wait_for_writes()
                recover(cluster, leader)
                cluster.wait_revision(cluster.revision())
        counting.check()


@pytest.mark.timeout(BUILD_SECONDS + 6 * SECONDS_PER_FAULT)
def test_no_write_is_lost_or_applied_twice_in_a_rolling_upgrade_and_back(tmp_path: Path) -> None:
    former = OTHER_RELEASE if RELEASE_FOLDER else GO
    with Cluster(tmp_path, [former] * 3, snapshot_count=100) as cluster:
        counting = Counting(cluster)
        with counting.running():
            for kind, member in product((OURS, former), cluster.members):
                member.stop()
                counting.wait_for_writes()
                cluster.restart(member, kind)
                cluster.move_leader(member)
                counting.wait_for_writes()
        counting.check()
