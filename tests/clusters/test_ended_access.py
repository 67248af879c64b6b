"""Access ends at every member that has the change, by an entry or by a snapshot, and all members agree."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc
import pytest

import pyetcd
from pyetcd.proto import rpc_pb2 as rpc
from tests.clusters.cluster import until
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.interop.changes_of_others import enable
from tests.support.clusters.replicas import add_replica
from tests.support.waiting import HANG_SECONDS

QUICK = {"unsafe_no_fsync": True, "strict_reconfig_check": False, "bcrypt_cost": 4}


def connect(stack: ExitStack, member: Member, **login: str) -> pyetcd.Client:
    return stack.enter_context(pyetcd.connect(member.client_url, timeout=HANG_SECONDS, **login))


@pytest.mark.parametrize("by_snapshot", [False, True], ids=["entries", "snapshot"])
@pytest.mark.parametrize("kind", [GO, OURS])
def test_a_replica_ends_what_has_lost_its_right_and_nothing_else(
    start: Start, kind: str, by_snapshot: bool
) -> None:
    cluster = start([kind], 1, proxied=True, snapshot_count=5, snapshot_catchup_entries=1, **QUICK)
    [voter] = cluster.members
    replica = add_replica(cluster)
    with ExitStack() as stack:
        root = connect(stack, voter, user="root:root")
        enable(root)
        clients = {}
        for name in ("deleted", "changed", "revoked", "kept"):
            root.auth.add_user(name, name)
            root.auth.grant_role(name, "staff")
            token = connect(stack, voter, user=f"{name}:{name}").auth.token()
            clients[name] = connect(stack, replica, token=token)  # so that it cannot log in again
        watches = {name: stack.enter_context(client.watch("key")) for name, client in clients.items()}
        snapshots = replica.output.count('"applied snapshot"')
        if by_snapshot:
            cluster.isolate(replica, State.CUT)
        root.auth.delete_user("deleted")
        root.auth.change_password("changed", "new")
        root.auth.revoke_role("revoked", "staff")
        root.put("key", "secret")
        if by_snapshot:
            for _ in range(300):
                root.put("filler", "")
            cluster.heal()
            until(lambda: replica.output.count('"applied snapshot"') > snapshots, "a snapshot")
        assert next(iter(watches.pop("kept"))).value == b"secret"
        assert clients["kept"].get_text("key") == "secret"
        for name, watch in watches.items():
            error = "permission denied" if name == "revoked" else "invalid auth token"
            with pytest.raises(pyetcd.EtcdError, match=error):
                next(iter(watch))
            with pytest.raises(pyetcd.EtcdError, match=error):
                clients[name].get("key")
        assert connect(stack, replica, user="root:root").auth.users() == root.auth.users()
        root.auth.disable()
    cluster.wait_revision(voter.client.status().header.revision)
    cluster.same_hashes()


def test_a_follower_tells_no_name_of_a_key_that_it_has_not_seen_attached(start: Start) -> None:
    """The leader applies the put before the follower, which asks it in between."""
    cluster = start([OURS], 3, **QUICK)
    leader, follower = cluster.leader(), cluster.follower()
    with ExitStack() as stack:
        root = connect(stack, leader, user="root:root")
        lease = root.leases.grant(600)
        enable(root)
        root.auth.revoke_role("ann", "staff")
        token = connect(stack, follower, user="ann:ann").auth.token()
        channel = stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{follower.port}"))
        ask = channel.unary_unary("/etcdserverpb.Lease/LeaseTimeToLive")
        request = rpc.LeaseTimeToLiveRequest(ID=lease, keys=True).SerializeToString()
        for _ in range(20):
            calls = [
                ask.future(request, metadata=[("token", token)], timeout=HANG_SECONDS) for _ in range(20)
            ]
            root.put("secret", "", lease=lease)
            assert not [call for call in calls if not call.exception() and b"secret" in call.result()]
            root.delete("secret")


@pytest.mark.parametrize("kind", [GO, OURS])
def test_a_follower_passes_many_commands_of_root_at_once(start: Start, kind: str) -> None:
    cluster = start([OURS, kind, OURS], 3, **QUICK)
    names = [f"user {number}" for number in range(100)]
    with ExitStack() as stack, ThreadPoolExecutor(len(names)) as pool:
        cluster.move_leader(cluster.members[0])
        follower = cluster.members[1]
        root = connect(stack, follower, user="root:root")
        enable(root)
        before = root.auth.users()
        auth = connect(stack, follower, token=root.auth.token()).auth  # so that it cannot log in again

        def come_and_go(name: str) -> None:
            auth.add_user(name, "old")
            auth.grant_role(name, "root")
            auth.change_password(name, "new")
            auth.delete_user(name)

        list(pool.map(come_and_go, names))
        assert root.auth.users() == before
