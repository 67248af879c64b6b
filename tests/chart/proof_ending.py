"""How pods end: with a debug shell, without rights, and without the steward."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.chart.helm import Refused
from tests.chart.stage import BAD, WAITS, Site
from tests.chart.witness import witnessed

BLIND = "Kubernetes does not tell whether the quorum needs it"


def follow_advice(site: Site, pod: str) -> None:
    """Run the last command that the pod's log names, and wait for the end of all its processes."""
    old = site.pod(pod)
    command = re.findall(r'To stop it anyway: kubectl ([^"]+)', site.log(pod))[-1]
    site.kubectl(*command.split())
    site.until(lambda: not old.processes(), f"the end of {pod}")


def await_successor(site: Site, name: str) -> None:
    def is_replaced() -> bool:
        pod = site.member_pods().get(name)
        return pod is not None and pod.is_ready and not pod.is_deleted

    site.until(is_replaced, f"a new {name}")


def test_debug_shells_hold_up_no_rollout_and_end_no_member_that_is_needed(site: Site, tmp_path: Path) -> None:
    other_user = tmp_path / "user.json"
    other_user.write_text(json.dumps({"securityContext": {"runAsUser": 1337}}))
    site.apply({})
    members = site.settle(3)
    with witnessed(site):
        serving = site.leave_shell("store-2", f"--custom={other_user}")
        site.apply(BAD)
        site.until_said("store-2", "8Gi")
        crashed = site.leave_shell("store-2")
        site.apply({})
        assert site.settle(3) == members
    assert serving.processes() == crashed.processes() == []

    with witnessed(site) as witness:
        site.leave_shell("store-1")
        site.crash("store-0")
        site.api.delete("pods/store-1")
        site.until_said("store-1", WAITS)
        witness.await_write(20)  # a second apart, so they outlast the sweeper's patience
    follow_advice(site, "store-1")


def test_a_pod_without_rights_starts_and_stops_only_by_force(site: Site) -> None:
    site.apply({})
    members = site.settle(3)
    site.kubectl("scale", "statefulset/store", "--replicas=0")
    site.until(lambda: not site.member_pods(), "the pause")
    site.kubectl("delete", "rolebinding", "store-steward")
    site.kubectl("scale", "statefulset/store", "--replicas=3")
    assert site.settle(3) == members
    with witnessed(site):
        site.kubectl("delete", "pods", "--all", "--wait=false")
        site.until_said("store-0", BLIND)
        follow_advice(site, "store-0")
        await_successor(site, "store-0")
        site.kubectl("delete", "pod", "store-1", "--force")
        await_successor(site, "store-1")  # which needs the lock that the old member holds
        assert site.pod("store-2").is_deleted
    site.kubectl("delete", "statefulset/store", "service/store-peers", "serviceaccount/store-steward")
    site.until(lambda: not site.member_pods(), "the end of the uninstalled pods")


def test_a_single_member_with_a_debug_shell_ends_like_any_pod(site: Site) -> None:
    site.apply({"replicas": 1})
    site.settle(1)
    pod = site.leave_shell("store-0")
    site.kubectl("delete", "pod", "store-0")
    assert not pod.processes()


def test_a_plain_stateful_set_heals_shrinks_and_gains_and_loses_the_steward(site: Site) -> None:
    plain = {"steward": {"enabled": False}}
    site.apply(plain)
    members = site.settle(3)
    site.ctl("store-0", "put", "greeting", "hello")
    assert not site.kubectl("get", "roles", "--output=name")
    site.lose_volume("store-0")
    site.settle(3)
    with pytest.raises(Refused, match="no steward would remove the member store-1"):
        site.apply(plain | {"replicas": 1})
    for pod in ("store-2", "store-1"):
        remove = ("member", "remove", f"{members[pod]:x}")
        site.until(lambda remove=remove: site.try_ctl("store-0", *remove), f"the removal of {pod}")
    site.apply(plain | {"replicas": 1, "protectQuorum": False})
    alone = site.settle(1)
    for values in ({}, plain):
        site.apply(values | {"replicas": 1})
        assert site.settle(1) == alone
    site.kubectl("exec", "store-0", "--", "test", "!", "-e", "/var/run/secrets/kubernetes.io")
    assert site.value("store-0", "greeting") == "hello"
