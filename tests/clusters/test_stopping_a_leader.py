"""SIGTERM to a leader: it hands leadership on before it ends."""

from __future__ import annotations

import signal
import time
from contextlib import ExitStack

from tests.clusters.client_streams import KeepingAlive, Watching
from tests.clusters.cluster import Cluster, until
from tests.clusters.cluster_leases import grant
from tests.clusters.cluster_load import Load
from tests.clusters.conftest import ROUNDS, Start
from tests.support.real_time import again_if_late, within


def test_a_leader_that_is_stopped_hands_over_at_once(mixture: str, start: Start) -> None:
    cluster = start(mixture, 3)
    with Load(cluster, watching=False) as load:  # real etcd waits seconds for clients to end their watches
        for _ in range(2 * ROUNDS):
            load.wait_writes(20)
            stop_leader(cluster)
    cluster.same_hashes()


def stop_leader(cluster: Cluster, *, restart: bool = True) -> None:
    term = cluster.term()
    leader, follower = cluster.leader(), cluster.follower()
    status = follower.client.status()
    leader.signal(signal.SIGTERM)
    until(lambda: follower.client.status().leader not in (0, status.leader), "another leads")
    code = leader.wait_end()
    assert leader.output.has("leadership transfer finished")
    assert cluster.term() == term + 1, "leadership is transferred, nobody waits for a timeout"
    assert code in (0, -signal.SIGTERM)
    if restart:
        cluster.restart(leader)


def test_streams_do_not_delay_a_stopping_leader_and_survive_on_other_members(
    mixture: str, start: Start
) -> None:
    """Watches, and leases that clients keep alive, at each member: those at the others go on."""
    streams_outlast_the_leader(start(mixture, 3))


@again_if_late
@within(2)
def streams_outlast_the_leader(cluster: Cluster) -> None:
    for stopped in cluster.others(*cluster.answering):  # by an earlier attempt
        cluster.restart(stopped)
    leader = cluster.leader()
    seconds = 2
    with ExitStack() as stack:
        watches = {m: stack.enter_context(Watching(m, b"watched/")) for m in cluster.members}
        alive = {}
        for member in cluster.members:
            lease = grant(member.client, seconds)
            alive[member] = stack.enter_context(KeepingAlive(member, lease, 0.1))
            member.client.put(b"leased/" + member.name.encode(), b"x", lease)
            alive[member].wait(0)
        leader.client.put(b"watched/a", b"before")
        for watch in watches.values():
            watch.wait(b"before")
        stop_leader(cluster, restart=False)
        moved = time.monotonic()
        others = cluster.others(leader)
        others[0].client.put(b"watched/a", b"after")
        for member in others:
            watches[member].wait(b"after")
            assert watches[member].seen == [b"before", b"after"]
            alive[member].wait(moved)
        for stream in (watches[leader], alive[leader]):
            until(lambda of=stream: of.ended is not None, "what the leader served has ended")
        ended = b"leased/" + leader.name.encode()
        until(lambda: others[0].client.get(ended) is None, "a lease that nobody keeps alive ends")
        for member in others:
            assert member.client.get(b"leased/" + member.name.encode()) == b"x"
            alive[member].wait(time.monotonic())
            assert {ttl for ttl, _ in alive[member].renewed} == {seconds}
    cluster.restart(leader)
    cluster.same_hashes()
