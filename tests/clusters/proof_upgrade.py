"""A rolling upgrade from another release, and back, fails no call at the members that run.

`CLUSTERS_RELEASE` names the folder with that release's `etcd`. Without it, the members only restart.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count, product

import pytest

from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import OTHER_RELEASE, OURS, RELEASE_FOLDER

CLIENTS_PER_MEMBER = 4
WRITES_PER_STEP = 300


@contextmanager
def clients_of(member):
    """Write and read back through one member, without retries. The block fails if a call has."""
    stopping = threading.Event()

    def call(key):
        for number in count():
            member.client.put(key, b"%d" % number)
            assert member.client.range(key).kvs[0].value == b"%d" % number
            if stopping.is_set():
                return

    with ThreadPoolExecutor(CLIENTS_PER_MEMBER) as pool:
        clients = [pool.submit(call, f"{member.name}/{each}".encode()) for each in range(CLIENTS_PER_MEMBER)]
        try:
            yield
        finally:
            stopping.set()
            for client in clients:
                client.result()


def wait_for_writes(cluster):
    wanted = cluster.revision() + WRITES_PER_STEP
    until(lambda: cluster.revision() >= wanted, "more writes")


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_no_call_fails_while_each_member_is_replaced_and_put_back(tmp_path, role):
    former = OTHER_RELEASE if RELEASE_FOLDER else OURS
    with Cluster(tmp_path, [former] * 3, snapshot_count=100) as cluster:
        for kind, member in product((OURS, former), cluster.members):
            others = cluster.others(member)
            with ExitStack() as load:
                for other in others:
                    load.enter_context(clients_of(other))
                cluster.move_leader(member if role == "leader" else others[0])
                wait_for_writes(cluster)
                member.stop()
                wait_for_writes(cluster)
                cluster.restart(member, kind)
                load.enter_context(clients_of(member))
                wait_for_writes(cluster)
        cluster.same_hashes()
