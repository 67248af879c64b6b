"""Members find the limits of cgroup v2 and eight CPUs without a flag, and stay within them under a crowd."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.crowd.running import press
from tests.vm.groups import IN_NAMESPACE, counts, entering, make_group

MIB = 1 << 20
CPUS = 8
# The formula of docs/limits.md, for a budget of a quarter of the limit and 300 connections.
LIMIT_MIB, BUDGET_MIB = 652, 163
LOAD_MIB = 1024
# Emulation can hold a loop up for most of a minute. A write's timeout follows from that of an election.
TIMEOUTS = {"election_timeout": 50_000, "raft_read_timeout": "120s", "raft_write_timeout": "120s"}
GUARD_SECONDS = 600


def logged(member: Member, field: str) -> list[object]:
    lines = map(json.loads, member.log.read_text().splitlines())
    return [line[field] for line in lines if field in line]


def lanes(member: Member) -> int:
    """Count the wire's threads as the kernel lists them, without that of the peer port."""
    names = [file.read_text() for file in Path(f"/proc/{member.process.pid}/task").glob("*/comm")]
    return names.count("pyetcd-wire\n") - 1


def cpus(count: int) -> dict[str, str]:
    return {"cpu.max": f"{count * 100_000} 100000"}


@pytest.mark.parametrize(
    ("of_pod", "of_container", "view", "budgets", "lane_count"),
    [
        pytest.param({}, {}, [], [], 3, id="no limit"),
        pytest.param({}, {"memory.max": "512M"} | cpus(3), IN_NAMESPACE, [128 * MIB], 2, id="a container"),
        pytest.param(
            {"memory.high": "400M"} | cpus(2), {"memory.max": "512M"}, [], [100 * MIB], 1, id="above"
        ),
    ],
)
def test_a_member_fits_itself_to_its_group(of_pod, of_container, view, budgets, lane_count, tmp_path):
    cluster = Cluster(tmp_path, [OURS])
    (member,) = cluster.members
    member.before = [*entering(make_group(of_container, make_group(of_pod))), *view]
    with cluster:
        assert logged(member, "max-cpu-set") == [CPUS]
        assert logged(member, "budget") == budgets
        assert lanes(member) == lane_count


@pytest.mark.parametrize(("seed", "role"), [(23, "put-burst"), (16, "list-burst")])
def test_three_members_serve_a_crowd_within_their_limits(seed, role, tmp_path):
    cluster = Cluster(tmp_path, [OURS] * 3, **TIMEOUTS)
    groups = {member: make_group({"memory.max": LIMIT_MIB * MIB}) for member in cluster.members}
    for member, group in groups.items():
        member.before = [*entering(group), *IN_NAMESPACE]
    with cluster:
        for member in cluster.members:
            assert (logged(member, "budget"), lanes(member)) == ([BUDGET_MIB * MIB], 3)
        try:
            found = press(cluster, seed, LOAD_MIB, GUARD_SECONDS)
        finally:  # a kill fails `press` too, but only the kernel knows the reason
            for member, group in groups.items():
                assert counts(group / "memory.events")["oom_kill"] == 0, f"{member!r} ran out of memory"
        assert role in found.roles, "choose the seed anew"
        errors = {
            call.error: name for name, call in found.calls.items() if call.error and not call.is_excused
        }
        assert found.is_clean, str(errors)
        cluster.same_hashes()
