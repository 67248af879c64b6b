"""The doctor's first run names one or two random conditions and nothing else, and its cures end them.

`DOCTOR_SEEDS=1-50` runs more seeds.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import grpc
import pytest

import pyetcd
from pyetcd.explore.observing.facts import CROWDED_SHARE
from pyetcd.tools.doctor import Finding, Report, examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import CONDITIONS, PRECIOUS, SECONDS, Condition, DeadShadow, UnstartedLearner
from tests.clusters.examining import environment
from tests.clusters.programs import GO, OURS
from tests.clusters.rpc import Client

pytestmark = pytest.mark.timeout(1000)  # Go etcd may have to be built first

FIRST, _, LAST = os.environ.get("DOCTOR_SEEDS", "").partition("-")
SEEDS = range(int(FIRST), int(LAST or FIRST) + 1) if FIRST else (5, 11, 16)


def drawn(seed: int) -> tuple[list[type[Condition]], list[str]]:
    """Return the conditions and the members' kinds. Consecutive seeds go through all conditions."""
    chance, first = random.Random(seed), CONDITIONS[seed % len(CONDITIONS)]
    second = chance.choice(CONDITIONS)
    clash = (first.costs_a_voter and second.costs_a_voter) or {first, second} == {
        DeadShadow,
        UnstartedLearner,
    }
    return sorted({first} if clash else {first, second}, key=CONDITIONS.index), chance.choices(
        [OURS, GO], k=3
    )


def report_on(endpoints: list[str], timeout: float = SECONDS) -> Report:
    with pyetcd.connect(endpoints, timeout=timeout) as client:
        return examine(client, seconds=0)


def works(endpoints: list[str]) -> bool:
    """Whether each endpoint takes a write, and all give the same data."""
    with ExitStack() as stack:
        clients = [Client(url.removeprefix("http://")) for url in endpoints]
        for client in clients:
            stack.callback(client.close)
        try:
            for client in clients:
                client.put(b"/app/probe", bytes(600), seconds=SECONDS)
            return len({str(client.range(b"\0", b"\0").kvs) for client in clients}) == 1
        except grpc.RpcError:
            return False


def paste(finding: Finding, cluster: Cluster, given: str, conditions: list[Condition]) -> None:
    """Run a cure, and start the member that it asks for."""
    command = ["bash", "-ec", "\n".join(finding.cure)]
    variables, output = environment(cluster) | {"ETCDCTL_ENDPOINTS": given}, ""
    variables["ETCDCTL_COMMAND_TIMEOUT"] = f"{conditions[-1].timeout}s"
    with subprocess.Popen(
        command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as shell:
        for line in shell.stdout:
            output += line
            if "Start it now" in line:
                [victim] = [each.victim for each in conditions if each.is_replaced]
                shutil.rmtree(victim.data)
                for other in cluster.answering:  # the new member may ask any of them for the list
                    other.client.range(b"\0")
                cluster.join(victim)
    assert (shell.returncode, "Error" in output) == (0, False), (finding, output)
    for each in conditions:
        if f"# Defragment {each.victim.name} too" in command[-1]:
            until(partial(is_shrunk, each.connect(each.victim)), "a small database", SECONDS)


def is_shrunk(client: pyetcd.Client) -> bool:
    client.maintenance.defragment()
    status = client.maintenance.status()
    return status.db_size < CROWDED_SHARE * status.db_size_quota


@pytest.mark.parametrize("seed", SEEDS, ids=lambda n: "-".join([str(n), *(c.__name__ for c in drawn(n)[0])]))
def test_the_first_run_names_the_conditions_and_the_cures_end_them(seed: int, tmp_path: Path) -> None:
    classes, kinds = drawn(seed)
    cluster = Cluster(tmp_path, kinds, proxied=True, unsafe_no_fsync=True, strict_reconfig_check=False)
    leader, *victims = cluster.members
    endpoints = [member.client_url for member in cluster.members]
    with ExitStack() as stack:
        conditions = [
            make(cluster, each, endpoints, stack) for make, each in zip(classes, victims, strict=False)
        ]
        for condition in conditions:
            condition.prepare()
        stack.enter_context(cluster)
        cluster.move_leader(leader)
        for number in range(20):  # later writes then leave the precious page alone
            leader.client.put(b"%d" % number, bytes(1000) if number else PRECIOUS)
        for condition in conditions:
            for member in cluster.members:
                member.client.range(b"\0")  # it has applied all that came before
            condition.bring_about()

        report, given = report_on(endpoints, conditions[-1].timeout), ",".join(endpoints)
        assert {each.check for each in report.findings} == set().union(*(c.checks for c in conditions)), (
            report
        )

        is_corrupt = any("CORRUPT" in each.summary for each in report.findings)  # then nothing can be deleted
        for condition in conditions[-1:] if is_corrupt else conditions:
            condition.mend()
        for finding in report.findings:
            for _ in range(2):
                paste(finding, cluster, given, conditions)
        for condition in conditions[:-1] if is_corrupt else ():
            condition.mend()
        until(lambda: report_on(endpoints).state == "healthy", "a healthy cluster", SECONDS)
        assert works(endpoints)
