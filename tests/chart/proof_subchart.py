"""The manual's commands for Bitnami's chart as a subchart. `parent` stands for the application's chart."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from itertools import takewhile
from pathlib import Path

import pytest

from tests.chart.bitnami import (
    FIRST,
    NAME,
    THEIR_CHART,
    add_users,
    await_versions,
    check_that_nothing_is_lost,
    section,
    their_values,
    values_under,
)
from tests.chart.helm import CHART, Object, Refused
from tests.chart.holder import Holder
from tests.chart.images import GO_35, GO_36
from tests.chart.stage import ON_THESE_NODES, STEADY, Site


def commands_under(heading: str) -> list[str]:
    return re.findall(r"(?m)^ {4,}((?:helm|kubectl) .*)", section(heading).replace("\\\n", ""))


MARK, DETACH, CHECK, DELETE_HISTORY, TAKE_OVER = commands_under("As a subchart")
UPGRADE_WITH_SUBCHART = DETACH.replace("-f external.yaml", "")
(REPAIR_FLAGS,) = re.findall(r"add `(--.*?)`", section("If you have missed a step"))


class Operator:
    """Runs the manual's commands. `theirs`, `ours` and `external` go into the files that they name."""

    def __init__(self, site: Site, folder: Path) -> None:
        self._site = site
        self._folder = folder
        self._parent = shutil.copytree(Path(__file__).with_name("parent"), folder / "parent")
        shutil.copytree(THEIR_CHART, self._parent / "charts/etcd")
        self.theirs = their_values(GO_36, 3) | {"enabled": True, "environment": STEADY}
        self.ours = values_under("From Bitnami's chart")
        self.external = values_under("As a subchart")

    def install_parent(self, *, server_side: bool) -> dict[str, int]:
        """Return the members' IDs. Helm 3 never applies on the server's side."""
        self.run(f"helm install store CHART -f parent.yaml --server-side={str(server_side).lower()}")
        return self._site.settle(3, NAME)

    def run(self, *commands: str) -> None:
        environment = STEADY | self.ours.get("environment", {})
        meanings = {
            "CHART": str(self._parent),
            "VERSION": "1.0.0",
            "packaging/helm/pyetcd": str(CHART),
            "parent.yaml": self._write("parent.yaml", {"etcd": self.theirs}),
            "external.yaml": self._write("external.yaml", self.external),
            "values.yaml": self._write(
                "values.yaml", self.ours | ON_THESE_NODES | {"environment": environment}
            ),
        }
        for command in commands:
            print(command)
            program, *arguments = (meanings.get(word, word) for word in shlex.split(command))
            tool = self._site.helm if program == "helm" else self._site.kubectl
            tool(*arguments)

    def _write(self, name: str, values: Object) -> str:
        path = self._folder / name
        path.write_text(json.dumps(values))
        return str(path)


@pytest.fixture
def operator(site: Site, tmp_path: Path) -> Operator:
    return Operator(site, tmp_path)


def start_client(site: Site, *login: str) -> Holder:
    holder = Holder(site, f"--address={NAME}:2379", "--write", *login)
    holder.await_write()
    return holder


def identities(site: Site) -> str:
    """List etcd's objects, in a form that changes if one is replaced or is being deleted."""
    kinds = "statefulset,pod,pvc,service,secret,pdb"
    columns = "NAME:.metadata.name,UID:.metadata.uid,DELETED:.metadata.deletionTimestamp"
    return site.kubectl(
        "get", kinds, "-l", "app.kubernetes.io/name=etcd", f"--output=custom-columns={columns}"
    )


def grace_periods(site: Site) -> set[int]:
    """Return the seconds for which the members' pods may wait for the quorum before they end."""
    return {site.api.get(f"pods/{NAME}-{n}")["spec"]["terminationGracePeriodSeconds"] for n in range(3)}


def has_go_etcd_failed(site: Site, pod: str) -> bool:
    now = site.api.get(f"pods/{pod}")
    if not now or now["spec"]["containers"][0]["image"] != GO_36:
        return False
    return any(each["restartCount"] for each in now["status"].get("containerStatuses", []))


def check_takeover(site: Site, members: dict[str, int], holder: Holder) -> None:
    assert site.settle(3, NAME) == members
    await_versions(site, '"storage":"3.7.0"')
    assert "bitnami" not in json.dumps(site.api.get(f"statefulsets/{NAME}")["spec"])
    check_that_nothing_is_lost(site, holder)


def test_a_detached_cluster_outlasts_the_parent_s_upgrade_rollback_and_removal(
    site: Site, operator: Operator
) -> None:
    members = operator.install_parent(server_side=False)
    add_users(site)
    holder = start_client(site, "--user=shop", "--password=secret")

    before = identities(site)
    operator.run(MARK, DETACH, CHECK, DELETE_HISTORY)
    assert identities(site) == before
    with pytest.raises(Refused, match="updates to statefulset spec"):
        operator.run(f"{TAKE_OVER} --set persistence.size=1Gi")
    operator.run(TAKE_OVER)
    check_takeover(site, members, holder)

    before = identities(site)
    operator.run(DETACH)
    assert site.value(FIRST, "revision") == "3"
    with pytest.raises(Refused, match="invalid ownership metadata"):
        operator.run(UPGRADE_WITH_SUBCHART)
    with pytest.raises(Refused, match="release has no 1 version"):
        operator.run("helm rollback store 1")
    operator.run("helm rollback store --wait")
    assert site.value(FIRST, "revision") == "2"
    operator.run("helm uninstall store --wait", f"helm upgrade {NAME} packaging/helm/pyetcd -f values.yaml")
    check_takeover(site, members, holder)
    assert identities(site) == before


def test_chart_8_without_users_is_taken_over_and_goes_back(site: Site, operator: Operator) -> None:
    operator.theirs |= {"image": GO_35, "likeChart8": True}
    operator.ours = dict(takewhile(lambda item: item[0] != "auth", operator.ours.items()))
    del operator.ours["selectorLabels"]["app.kubernetes.io/component"]
    operator.external["externalEtcd"]["user"] = ""
    members = operator.install_parent(server_side=False)
    holder = start_client(site)

    before = identities(site)
    operator.run(MARK, DETACH, CHECK, DELETE_HISTORY, UPGRADE_WITH_SUBCHART)
    assert identities(site) == before
    operator.run(MARK, DETACH, CHECK, DELETE_HISTORY, TAKE_OVER)
    check_takeover(site, members, holder)

    site.ctl(FIRST, "downgrade", "enable", "3.6")
    await_versions(site, '"storage":"3.6.0"')
    operator.theirs["image"] = GO_36
    operator.run(*commands_under("Back to the subchart"))
    assert site.settle(3, NAME) == members
    await_versions(site, '"etcdserver":"3.6.')
    check_that_nothing_is_lost(site, holder)


def test_each_missed_step_can_be_made_up_for(site: Site, operator: Operator) -> None:
    members = operator.install_parent(server_side=True)
    add_users(site)

    # Without the mark, the application would wait for etcd in vain.
    operator.run(DETACH.replace("--wait", ""))
    with pytest.raises(Refused, match="not found"):
        operator.run(CHECK)
    site.until(lambda: not site.member_pods(NAME), "the end of the members")
    operator.run("helm rollback store")
    assert site.settle(3, NAME) == members
    holder = start_client(site, "--user=shop", "--password=secret")

    # The parent lets go too late.
    operator.run(TAKE_OVER, MARK, DETACH, CHECK)
    check_takeover(site, members, holder)

    # Its history is still there.
    operator.run("helm rollback store 1")
    site.until(lambda: has_go_etcd_failed(site, f"{NAME}-2"), "Go etcd to refuse the data")
    holder.await_write()
    operator.run(MARK, DETACH, CHECK, DELETE_HISTORY, f"{TAKE_OVER} {REPAIR_FLAGS}")
    check_takeover(site, members, holder)
    assert grace_periods(site) == {30}
    operator.run(TAKE_OVER)
    check_takeover(site, members, holder)
    assert grace_periods(site) == {30 * 24 * 3600}
