"""With `auto_sync_interval`, a client's endpoints follow the members that it can use."""

import asyncio
import pickle
import threading
from contextlib import closing

import pytest

import pyetcd
from pyetcd.testing import Server
from pyetcd.testing import cluster as cluster_of
from tests.client.client_harness import PATIENCE, only_pyetcd, prefer
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS
from tests.support.ports import free_port
from tests.support.waiting import until, until_async

OFTEN = 0.05


def follower_threads():
    return [each for each in threading.enumerate() if each.name == "pyetcd-members"]


def test_a_client_moves_to_the_advertised_url_only_if_asked(connect, relay, server, other):
    plain, client = connect(relay.url), connect(relay.url, auto_sync_interval=OFTEN)
    plain.get("k")
    watch = client.watch("k")
    until(lambda: client.endpoints == [server.client_url])
    relay.cut(down=True)
    assert client.put("k", "v").revision == watch.next(PATIENCE).revision
    assert plain.endpoints == [relay.url]


@only_pyetcd
def test_copies_and_closing(relay, server):
    with pyetcd.connect(relay.url, auto_sync_interval=3600, timeout=PATIENCE) as client:
        client.get("k")
        until(lambda: client.endpoints == [server.client_url])
        assert pickle.loads(pickle.dumps(client)).endpoints == client.endpoints
        with client.at(relay.url) as fixed:
            fixed.get("k")
            assert len(follower_threads()) == 1
        with pytest.raises(ValueError, match="choose the member"):
            client.maintenance.defragment()
    until(lambda: not follower_threads())


@only_pyetcd
def test_it_goes_on_in_the_next_event_loop(relay, server):
    async def follow():
        async with client:
            await client.get("k", timeout=PATIENCE)
            await until_async(lambda: client.endpoints == [server.client_url])

    client = pyetcd.connect_async(relay.url, auto_sync_interval=OFTEN)
    relay.down = True
    with pytest.raises(pyetcd.Unavailable):
        asyncio.run(client.get("k", timeout=OFTEN))
    relay.down = False
    asyncio.run(follow())


@only_pyetcd
@pytest.mark.parametrize("leads_to", ["nothing", "another cluster"])
def test_a_client_keeps_its_endpoints_if_the_listed_ones_are_useless(
    connect, server, tmp_path, caplog, leads_to
):
    advertised = f"http://127.0.0.1:{free_port()}" if leads_to == "nothing" else server.client_url
    with closing(Server(tmp_path, advertise_client_urls=advertised).start()) as member:
        client = connect(member.endpoint, auto_sync_interval=OFTEN)
        client.put("k", "v")
        until(lambda: f"it can use none of the members' client URLs: {advertised}" in caplog.text)
        assert (client.endpoints, client.get_text("k")) == ([member.endpoint], "v")
        client.close()


def test_a_client_does_not_follow_into_a_cluster_with_the_same_id(tmp_path, caplog):
    peer = "http://localhost:2380"  # only advertised
    same = {"name": "same", "initial_cluster": f"same={peer}", "initial_advertise_peer_urls": peer}
    with (
        closing(Server(tmp_path / "local", **same).start()) as local,
        closing(
            Server(tmp_path / "remote", advertise_client_urls=f"http://{local.endpoint}", **same).start()
        ) as remote,
        pyetcd.connect(remote.endpoint, auto_sync_interval=OFTEN, timeout=PATIENCE) as client,
    ):
        assert client.maintenance.status().cluster_id == local.client().maintenance.status().cluster_id
        until(lambda: "it can use none of the members' client URLs" in caplog.text)
        assert client.endpoints == [remote.endpoint]


def test_a_client_with_a_password_follows_a_member_that_has_joined_by_a_snapshot(tmp_path):
    flags = {"bcrypt_cost": 4, "snapshot_count": 10, "snapshot_catchup_entries": 5}
    with Cluster(tmp_path, [OURS], strict_reconfig_check="false", **flags) as cluster:
        options = {"user": "root", "password": "pw", "auto_sync_interval": OFTEN, "timeout": PATIENCE}
        with pyetcd.connect(cluster.members[0].client_url, **options) as client:
            client.auth.add_user("root", "pw")
            client.auth.grant_role("root", "root")
            client.auth.enable()
            for _ in range(100):
                client.put("k", "v")
            client.cluster.add((member := cluster._make(OURS)).peer_url)
            cluster.members.append(member)
            member.begin(cluster.initial(), "existing")
            until(lambda: len(client.endpoints) == 2)


def test_a_backup_is_current_unless_it_is_serializable(tmp_path):
    def has_the_write(client, **options):
        client.maintenance.save_snapshot(path := tmp_path / "backup.db", **options)
        return b"acknowledged" in path.read_bytes()

    with cluster_of(tmp_path / "cluster", 3) as cluster:
        leader, behind = cluster.leader(), cluster.followers()[0]
        cluster.partition(behind)
        leader.client(timeout=PATIENCE).put("acknowledged", "")
        with pyetcd.connect(cluster.endpoints, timeout=PATIENCE) as client:
            prefer(client, behind.endpoint)
            assert has_the_write(client)
        with pytest.raises(pyetcd.Unavailable):
            has_the_write(behind.client(timeout=1))
        assert not has_the_write(behind.client(timeout=PATIENCE), serializable=True)


@pytest.mark.timeout(600)
def test_a_client_outlasts_the_replacement_of_all_members(tmp_path):
    def follows(client, *others):
        until(lambda: set(client.endpoints) == {*(each.client_url for each in voters), *others})

    options = {"auto_sync_interval": OFTEN, "timeout": PATIENCE}
    with Cluster(tmp_path, [OURS] * 3, strict_reconfig_check="false") as cluster:
        voters = list(cluster.members)
        with pyetcd.connect(voters[0].client_url, **options) as client:
            watch, lock = client.watch("k"), client.lock("job", ttl=600)
            lock.acquire()
            for old in list(voters):
                learner = cluster.add(OURS, learner=True)
                for url in learner.client_url, learner.client_url.replace("127.0.0.1", "localhost"):
                    with pyetcd.connect([old.client_url, url], **options) as naming:
                        naming.get("k")
                        follows(naming, url)
                follows(client)
                cluster.promote(learner)
                cluster.move_leader(learner)
                cluster.remove(old)
                voters = [*voters[1:], learner]
                follows(client)
            cluster.announce(OURS)
            assert client.put("k", "v").revision == watch.next(PATIENCE).revision
            lock.release()
            follows(client)
