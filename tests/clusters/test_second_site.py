"""The manual's steps continue from a replica once its Go voters are lost, and those cannot undo that."""

from __future__ import annotations

import shutil

import pytest

import pyetcd
from tests.clusters.cluster import until
from tests.clusters.conftest import Start
from tests.clusters.examining import shell
from tests.clusters.programs import GO
from tests.clusters.proxies import State
from tests.support.clusters.replicas import add_replica

ROOT, APP = "root:secret", "app:secret"
SECONDS = 60
BUMP = 1_000_000_000


@pytest.mark.parametrize("has_crashed", [False, True], ids=["the replica runs", "the replica has crashed"])
def test_a_second_site_continues_from_its_replica_and_the_first_returns(
    start: Start, has_crashed: bool
) -> None:
    cluster = start([GO], 3, proxied=True, bcrypt_cost=4, strict_reconfig_check=False)
    first_site = list(cluster.members)
    # Its database is committed so rarely that only its log has the last write.
    replica = add_replica(cluster, backend_batch_interval="1h")
    old_cluster_id = replica.client.status().header.cluster_id
    with pyetcd.connect(replica.client_url, timeout=SECONDS) as client:
        for name in "root", "app":
            client.auth.add_user(name, "secret")
            client.auth.add_role(name)
            client.auth.grant_role(name, name)
        client.auth.grant_permission("app", "readwrite", "app/", prefix=True)
        client.auth.enable()
    with pyetcd.connect(replica.client_url, user=APP, timeout=SECONDS) as app:
        lease = app.leases.grant(3600)
        app.put("app/kept", "replicated", lease=lease)
        app.put("app/next", "tells the replica's log that the write before it is committed")

    cluster.isolate(replica, State.CUT)
    with pyetcd.connect(first_site[0].client_url, user=APP, timeout=SECONDS) as app:
        seen = app.put("app/lost", "acknowledged by the first site alone").revision
    with pyetcd.connect(replica.client_url, user=ROOT, timeout=2) as root, pytest.raises(pyetcd.EtcdError):
        root.maintenance.status()  # nobody can log in

    for voter in first_site:  # step 1
        voter.kill()
    if has_crashed:
        replica.kill()
        cluster.begin_restart(replica)
        assert replica.output.wait("failed to publish local member", SECONDS)
    replica.stop()  # step 2
    old = replica.data.rename(cluster.directory / "replica.old")
    alone = f"{replica.name}={replica.peer_url}"
    restored = shell(  # step 3
        cluster,
        f"etcdutl snapshot restore {old}/member/snap/db --skip-hash-check --name {replica.name} "
        f"--data-dir {replica.data} --initial-cluster {alone} --initial-cluster-token second-site "
        f"--initial-advertise-peer-urls {replica.peer_url} --bump-revision {BUMP} --mark-compacted",
    )
    assert restored.returncode == 0, restored.stderr
    del replica.flags["replica"], replica.flags["backend-batch-interval"]
    replica.begin(alone, "new")  # step 4
    replica.wait_ready()

    with (
        pyetcd.connect(replica.client_url, user=APP, timeout=SECONDS) as app,
        pyetcd.connect(replica.client_url, user=ROOT, timeout=SECONDS) as root,
    ):
        assert (app.get("app/kept").lease, app.get("app/lost")) == (lease, None)
        assert app.put("app/new", "second site").revision > BUMP
        with pytest.raises(pyetcd.PermissionDenied):
            app.get("other")
        with (
            pytest.raises(pyetcd.Compacted),
            app.watch("app/", prefix=True, start_revision=seen + 1) as events,
        ):
            next(iter(events))
        assert root.maintenance.status().cluster_id != old_cluster_id

        # The fence fails. The old voters form their old cluster, and reach the former replica's peer URL.
        cluster.heal()
        for voter in first_site:
            cluster.begin_restart(voter)
        for voter in first_site:
            voter.wait_ready()
        assert replica.output.wait("cluster ID mismatch", SECONDS)
        with pyetcd.connect(first_site[0].client_url, user=APP, timeout=SECONDS) as stale:
            assert stale.get("app/lost")
            stale.put("app/stray", "first site")
        assert (app.get("app/stray"), app.get_text("app/new")) == (None, "second site")

        # The first site returns as the manual says: without its data.
        for voter in first_site:
            voter.kill()
        returning = first_site[0]
        shutil.rmtree(returning.data)
        added = root.cluster.add(returning.peer_url, learner=True)
        returning.begin(f"{alone},{returning.name}={returning.peer_url}", "existing")
        returning.wait_ready()
        promote = (
            f"ETCDCTL_USER={ROOT} ETCDCTL_ENDPOINTS={replica.client_url} etcdctl member promote {added.id:x}"
        )
        until(lambda: shell(cluster, promote).returncode == 0, "the promotion", SECONDS)
        root.put("app/last", "both sites")
    with pyetcd.connect(returning.client_url, user=APP, timeout=SECONDS) as app:
        assert (app.get_text("app/new"), app.get("app/lost")) == ("second site", None)
