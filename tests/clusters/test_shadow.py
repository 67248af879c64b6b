"""A shadow gives a verdict on real traffic, raises no alarm, and is not promoted automatically."""

from __future__ import annotations

import re

import pyetcd
from tests.clusters.cluster import until
from tests.clusters.conftest import Start
from tests.clusters.examining import found, report_on
from tests.clusters.programs import GO, OURS
from tests.support.clusters.corruption import alarms, changed_behind_its_back
from tests.support.clusters.shadows import ROOT, announced


def test_a_shadow_that_is_full_or_differs_raises_no_alarm_in_a_go_cluster(start: Start) -> None:
    cluster = start([GO], 1, corrupt_check_time="300ms", unsafe_no_fsync=True, bcrypt_cost=4)
    [go] = cluster.members
    go.client.put(b"first", b"value")
    shadow = announced(cluster, **{"quota-backend-bytes": "100000"})
    shadow.begin(cluster.initial(), "new")  # the flag implies `existing`
    shadow.wait_ready()

    def has_verdict() -> bool:
        go.client.put(b"k", b"x" * 200_000)
        return "has had the cluster's data" in found(cluster)["trial"].summary

    until(has_verdict, "a verdict", 90)
    evidence = "\n".join(found(cluster)["trial"].evidence)
    assert re.search(r"of hashes, 0 differences\nlag: 0 entries now", evidence)
    assert re.search(r"shadow:m2 \(pyetcd\): CPU .*% now; memory .* MB\nm1 \(Go\): CPU", evidence)

    shadow.stop()
    changed_behind_its_back(shadow)
    cluster.restart(shadow)
    until(lambda: shadow.output.has("the shadow's data differs"), "the difference", 60)
    asked = shadow.log.read_text().count("withholds its hashes")
    until(
        lambda: shadow.log.read_text().count("withholds its hashes") > asked + 1, "two checks by the leader"
    )
    assert alarms(go) == []
    go.client.put(b"k", b"the cluster goes on")

    with pyetcd.connect(go.client_url) as client:  # nobody can log in at a learner
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
    until(lambda: "has failed" in found(cluster, "trial", user=ROOT)["trial"].summary, "the verdict")
    shadow.kill()
    assert ["does not report" in each.summary for each in report_on(cluster, ROOT).findings] == [True]


def test_a_leader_promotes_a_learner_but_not_the_shadow_beside_it(start: Start) -> None:
    cluster = start([OURS], 1, auto_promote_learners=True, max_learners=2, unsafe_no_fsync=True)
    shadow = announced(cluster)
    cluster.join(shadow)
    learner = cluster.announce(GO, learner=True)
    del learner.flags["auto-promote-learners"]
    cluster.join(learner)
    until(lambda: not learner.client.status().isLearner, "the promotion")
    listed = cluster.members[0].client.members().members
    assert {each.name: each.isLearner for each in listed} == {"m1": False, "shadow:m2": True, "m3": False}


def test_a_voter_refuses_the_flag(start: Start) -> None:
    cluster = start([GO], 1, unsafe_no_fsync=True)
    added = announced(cluster, learner=False)
    added.begin(cluster.initial(), "existing")
    assert added.wait_end() == 1
    assert added.output.has("was added as a voter, and --shadow is only for a learner")

    [founder, _] = cluster.members
    founder.stop()
    founder.flags["shadow"] = "true"
    cluster.begin_restart(founder, OURS)
    assert founder.wait_end() == 1
    assert founder.output.has("belongs to a voter, and --shadow is only for a learner")
