"""Draws the world of one seed: its cluster, flags, limits, loads and faults.

A seed has only some of the loads and kinds of faults. With all of them at once, the common ones would hide
what needs a rare one, or what needs their absence.
"""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import (
    DEFAULT_SNAPSHOT_CATCHUP_ENTRIES,
    MEMORY_BUDGET_BYTES_MIN,
    ArchiveConfig,
)
from tests.simulator.faults import injection
from tests.simulator.world import limits
from tests.simulator.world.cluster import MACHINES

LOADS = {  # with the share of the runs that have each
    "clients": 0.85,
    "echo": 0.4,
    "flood": 0.3,
    "model": 0.6,
    "leases": 0.7,
    "upkeep": 0.8,
    "users": 0.25,
    "membership": 0.65,
    "strays": 0.2,
    "mistakes": 0.15,
    "monitor": 0.25,
    "troubled founding": 0.25,
}
PILOTED_EVERY = 8  # the seeds that are its multiples run with `--autopilot`
PRIORITIES_EVERY = 5  # and those with `--leader-priority`
SHORT_STALLS_EVERY = 3  # and those with a `--disk-stall-limit` that most faults of disks reach
REPLICAS_EVERY = 3  # and the seeds after those have replicas, if a machine is spare
TEAMS_EVERY = 3  # and the seeds before those change stored limits
PACES = ((0.4, 1), (1.0, 3), (2.0, 10), (5.0, 40))  # a client's mean pause, and its requests at once
TURNS_SECONDS = (20e-6, 20e-6, 2e-4, 2e-3)  # duration of a loop turn; some machines are slow
QUOTAS_BYTES = (200_000, 500_000)  # range of quotas in some runs, small enough to be reached
PREFIX_QUOTAS = ("load/=1000", "ledger/=50000")
TIMINGS_MS = ((100, 1000), (100, 1000), (100, 1000), (100, 500), (50, 600), (200, 2000))
SHORT_LOG = {
    "member.replication.retention.COMPACT_EVERY_ENTRIES": 2,
    "member.replication.snapshot_out.HOLD_SECONDS": 0.5,
}
OF_LEADERS = ("kill -9", "leader moved", "leader moved", "ports refuse", "release switched", "suspended")
OF_DISKS = ("logs erratic", "disk hangs briefly", "sync fails", "write-back fails")
GATES = (
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "PriorityRequest",
    "StopGRPCServiceOnDefrag",
)


@dataclass(frozen=True, slots=True)
class Plan:
    """`settings` are `ServerConfig` fields for all members, and `own_settings` those of each machine.
    `disaster` names how the cluster is rebuilt before the main part of the run, if at all."""

    size: int
    settings: Mapping[str, Any]
    own_settings: Sequence[Mapping[str, Any]]
    turns_seconds: Sequence[float]
    segment_bytes: int
    limits: limits.Limits
    loads: frozenset[str]
    pace: tuple[float, int]
    value_bytes_max: int
    disaster: str
    schedule: Sequence[injection.Fault]

    def __str__(self) -> str:
        return "\n".join(
            (
                f"members: {self.size}; disaster: {self.disaster or 'none'}",
                f"loads: {', '.join(sorted(self.loads))}; values up to {self.value_bytes_max} bytes",
                f"flags: {_listed(self.settings)}",
                *(f"  machine {at}: {_listed(own)}" for at, own in enumerate(self.own_settings, 1)),
                f"lowered limits: {_listed(self.limits)}",
            )
        )


def _listed(values: Mapping[str, object]) -> str:
    return ", ".join(f"{name}={value}" for name, value in values.items())


def draw(seed: int, seconds: float) -> Plan:
    """Return the plan of a run that lasts `seconds`."""
    choice = random.Random(seed)
    disaster = choice.choice(("",) * 9 + ("force", "force", "restore", "damage", "damage"))
    is_piloted = seed % PILOTED_EVERY == 0
    disaster = "damage" if is_piloted and choice.random() < 0.2 else disaster
    settings = _settings(choice, may_archive=disaster != "damage")
    lowered = dict(limits.draw(choice))
    if choice.random() < 0.35:  # drawn one by one, these would rarely meet
        settings |= {"snapshot_catchup_entries": choice.choice((1, 5))}
        lowered |= SHORT_LOG
    if choice.random() < 0.3:  # one lease fills it
        lowered["store.lease.revoker.COMMIT_WINDOW"] = 1
    value_bytes_max = choice.choice((20, 500, 500, 500, 20_000, settings["max_request_bytes"]))
    has_quotas = value_bytes_max <= 500 and choice.random() < 0.3
    plan = Plan(
        size=choice.choice((1, 1, 2, 3, 3, 3, 3, 3, 3, 5)),
        settings=settings,
        own_settings=[_own_settings(choice, has_quotas) for _ in range(MACHINES)],
        turns_seconds=[choice.choice(TURNS_SECONDS) for _ in range(MACHINES)],
        segment_bytes=choice.choice((16 << 10, 64 << 10, 1 << 20)),  # a start reads a whole segment
        limits=lowered,
        loads=frozenset(name for name, share in LOADS.items() if choice.random() < share),
        pace=choice.choice(PACES),
        value_bytes_max=value_bytes_max,
        disaster=disaster,
        schedule=injection.schedule_of(choice, seconds, has_fsync=not settings["unsafe_no_fsync"]),
    )
    if choice.random() < 0.15:
        plan = _overtaken(plan, choice, seconds)
    elif plan.size == 1 and choice.random() < 0.5:
        plan = _growing(plan, choice, seconds)
    elif choice.random() < 0.08:
        plan = _throttled(plan, choice, seconds)
    if "model" in plan.loads and choice.random() < 0.3:
        plan = _with_late_watchers(plan)
    if seed % SHORT_STALLS_EVERY == 0:
        plan = replace(plan, settings={**plan.settings, "disk_stall_limit_seconds": 1.0})
    if seed % PRIORITIES_EVERY == 0:
        plan = _with_priorities(plan, choice)
    if is_piloted:
        plan = _piloted(plan, choice, seconds)
    elif plan.size >= 3 and choice.random() < 0.4:
        plan = _failing_over(plan, choice, seconds)
    if seed % REPLICAS_EVERY == 1 and plan.size < MACHINES:
        loads = plan.loads | {"replicas", "clients", "echo"}
        plan = replace(plan, loads=loads, settings={**plan.settings, "max_learners": MACHINES - 1})
    if (seed + 1) % TEAMS_EVERY == 0:
        plan = replace(plan, loads=plan.loads | {"teams"})
    if choice.random() < 0.6:
        plan = replace(plan, loads=plan.loads | {"Go's client"})
    if plan.size >= 3 and not settings["unsafe_no_fsync"] and choice.random() < 0.5:
        plan = _ahead_of_disks(plan, choice, seconds)
    if not settings["unsafe_no_fsync"] and choice.random() < 0.5:
        plan = _on_bad_disks(plan, choice, seconds)
    if plan.settings["snapshot_catchup_entries"] > 1 and choice.random() < 0.4:
        plan = _served_from_disk(plan)
    return plan


def _served_from_disk(plan: Plan) -> Plan:
    """The same world, in which a member that has missed a few writes gets them from the leader's disk."""
    return replace(
        plan,
        settings={**plan.settings, "snapshot_catchup_entries": DEFAULT_SNAPSHOT_CATCHUP_ENTRIES},
        limits={**plan.limits, **limits.tiny("member.replication.retention.CACHE_BYTES_MAX")},
    )


def _on_bad_disks(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world with fewer other faults, in which logs, databases and file systems stall and fail.

    In some, a last hang outlasts all other faults, and takes up to three times as long as the rest.
    """
    at, places, amount = 0.75 * choice.random() * seconds, _order(choice), choice.random()
    added = [injection.Fault(at, "logs erratic", places, 15.0, amount)]
    for fifth in range(1, 5):
        added.append(
            injection.Fault((at + fifth * seconds / 5) % seconds, "all logs hang", places, 2.0, amount)
        )
    for kind in choice.choices(OF_DISKS, k=6):
        at, length, moment = (
            choice.random() * seconds,
            3 * choice.random(),
            choice.choice(("", "", "snapshot")),
        )
        added.append(injection.Fault(at, kind, _order(choice), length, choice.random(), moment))
    if choice.random() < 0.25:
        at, length = 0.999 * seconds, choice.uniform(1.2, 3) * seconds
        added.append(injection.Fault(at, "disk hangs for minutes", _order(choice), length, choice.random()))
    return replace(plan, loads=plan.loads | {"clients"}, schedule=[*plan.schedule[::2], *added])


def _ahead_of_disks(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world, in which members that are ahead of their disks lose power, also during elections,
    snapshots and changes of members."""
    added = []
    for _ in range(4):
        at, length, moment = (
            choice.random() * seconds,
            4 * choice.random(),
            choice.choice(("", *injection.MOMENTS)),
        )
        places = (injection.LEADER,) * (choice.random() < 0.4) + _order(choice)
        added.append(
            injection.Fault(at, "power lost ahead of the disk", places, length, choice.random(), moment)
        )
        kind = choice.choice(("leader moved", "leader moved", "connections reset", "kill -9"))
        added.append(
            injection.Fault(at + length * choice.random(), kind, _order(choice), 1.0, choice.random())
        )
    return replace(plan, loads=plan.loads | {"clients"}, schedule=[*plan.schedule, *added])


def _failing_over(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world with fewer other faults, in which leaders change in bursts while writes are late."""
    added = []
    for _ in range(5):
        at = choice.random() * seconds
        delay = choice.choice(("proposals jumbled", "proposals jumbled", "applying stalls", "falls behind"))
        added.append(injection.Fault(at, delay, _order(choice), 2.0, choice.random()))
        for kind in choice.choices(OF_LEADERS, k=3):
            at += choice.random()
            places = (injection.LEADER, *_order(choice))
            added.append(injection.Fault(at, kind, places, 2.5 * choice.random() ** 2, choice.random()))
    return replace(plan, loads=plan.loads | {"clients"}, schedule=[*plan.schedule[::2], *added])


def _overtaken(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world with fewer faults, in which snapshots overtake followers that have changes of members
    yet to apply."""
    lags = [
        injection.Fault(
            choice.random() * seconds, "falls behind", _order(choice), 4.0, choice.random(), "change"
        )
        for _ in range(8)
    ]
    return replace(
        plan,
        size=max(plan.size, 3),
        settings={**plan.settings, "snapshot_catchup_entries": 1, "strict_reconfig_check": False},
        limits={**plan.limits, **SHORT_LOG},
        loads=plan.loads | {"clients", "membership"},
        schedule=[*plan.schedule[::3], *lags],
    )


def _growing(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world, in which the sole voter applies late while it gets company."""
    places = (injection.LEADER, *_order(choice))
    lags = [
        injection.Fault(
            choice.random() * seconds / 4, "applying stalls", places, 0.5, choice.random(), "change"
        )
        for _ in range(15)
    ]
    return replace(
        plan, disaster="", loads=plan.loads | {"clients", "membership"}, schedule=[*plan.schedule, *lags]
    )


def _throttled(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world with fewer faults, in which a member runs in bursts for half a minute. Only a long calm
    shows that it serves nobody."""
    places = (injection.LEADER,) * (choice.random() < 0.5) + _order(choice)
    bursts = injection.Fault(
        choice.uniform(0.25, 0.5) * seconds, "stutters", places, choice.uniform(6, 8), choice.random()
    )
    return replace(plan, schedule=[*plan.schedule[::8], bursts])


def _with_late_watchers(plan: Plan) -> Plan:
    """The same world, in which compactions meet watchers that catch up slowly, and whose streams fill."""
    slow = limits.tiny(
        "server.api.server.STREAM_BACKLOG_BYTES",
        "member.flow.memory_shares.RESPONSE_SHARE",  # or the hub would send ahead all that they need
        "store.mvcc.watch.catchup.SLICE_CHANGES",
        "store.mvcc.watch.catchup.ADMIT_PER_TURN",
    )
    return replace(
        plan,
        limits={**plan.limits, **slow},
        loads=plan.loads | {"late watchers"},
        own_settings=[{**own, "memory_budget_bytes": MEMORY_BUDGET_BYTES_MIN} for own in plan.own_settings],
        turns_seconds=[max(seconds, 2e-4) for seconds in plan.turns_seconds],
    )


def _with_priorities(plan: Plan, choice: random.Random) -> Plan:
    """The same world, in which leaders soon hand over to members of higher priority."""
    return replace(
        plan,
        limits={**plan.limits, **limits.SHORT_PROBATION},
        own_settings=[{**own, "leader_priority": choice.randrange(3)} for own in plan.own_settings],
    )


def _order(choice: random.Random) -> tuple[int, ...]:
    return tuple(choice.sample(range(MACHINES), MACHINES))


def _piloted(plan: Plan, choice: random.Random, seconds: float) -> Plan:
    """The same world, in which members lose their data more often, and quotas and disks fill up."""
    kinds = choice.choices(("disk emptied", "disk rolled back", "disk damaged"), k=8)
    losses = [
        injection.Fault(choice.random() * seconds, kind, _order(choice), 2.0, choice.random())
        for kind in kinds
    ]
    has_quotas = plan.value_bytes_max <= 500 and choice.random() < 0.6
    shortages = [
        injection.Fault(
            choice.random() * seconds / 2, "small disk", _order(choice), 15.0, choice.random(), moment
        )
        for moment in ("", "loss")
        if choice.random() < 0.5
    ]
    return replace(
        plan,
        limits={**plan.limits, **limits.of_small_disks(plan.segment_bytes)},
        size=max(plan.size, 3),
        settings={**plan.settings, "autopilot": True},
        own_settings=[
            {**own, "quota_backend_bytes": choice.randrange(*QUOTAS_BYTES) if has_quotas else 0}
            for own in plan.own_settings
        ],
        schedule=[*plan.schedule, *losses, *shortages],
    )


def _usually[T](choice: random.Random, usual: T, *others: T) -> T:
    return usual if choice.random() < 0.7 else choice.choice(others)


def _settings(choice: random.Random, *, may_archive: bool) -> dict[str, Any]:
    """The flags that the members of a cluster share."""
    heartbeat_ms, election_ms = choice.choice(TIMINGS_MS)
    gates = {name: choice.random() < 0.5 for name in GATES if choice.random() < 0.5}
    gates["ApplyAheadOfDisk"] = choice.random() < 0.9
    gates["FastFollowerReads"] = choice.random() < 0.8
    settings = {
        "heartbeat_interval_ms": heartbeat_ms,
        "election_timeout_ms": election_ms,
        "pre_vote": _usually(choice, True, False),
        "strict_reconfig_check": choice.random() < 0.5,
        "max_learners": choice.choice((1, 2, 4)),
        "auto_promote_learners": _usually(choice, False, True),
        "snapshot_count": choice.choice((5, 20, 100, 10_000)),
        "snapshot_catchup_entries": choice.choice((1, 5, 50, 5_000)),
        "compact_hash_check_time_seconds": choice.choice((3.0, 60.0)),
        "corrupt_check_time_seconds": choice.choice((5.0, 0.0)),
        "downgrade_check_time_seconds": _usually(choice, 5.0, 0.0, 1.0),
        "max_request_bytes": _usually(choice, 1_572_864, 32 << 10, 256 << 10),
        "watch_progress_notify_interval_seconds": choice.choice((0.0, 0.5, 3.0)),
        "max_txn_ops": _usually(choice, 128, 16, 1000),
        "auth_token": _usually(choice, "simple", "jwt,sign-method=HS256,priv-key={secret},ttl=5m"),
        "auth_token_ttl_seconds": _usually(choice, 300, 5),
        "password_cache_ttl_seconds": _usually(choice, 0.0, 10.0),
        "max_requests_per_user": choice.choice((0,) * 9 + (100,)),
        "max_requests_per_connection": choice.choice((0,) * 9 + (100,)),
        "unsafe_no_fsync": choice.random() < 0.04,
        "features": FeatureGates(gates),
        "bcrypt_cost": 4,
    }
    if may_archive and choice.random() < 0.2:
        pending_bytes = choice.choice((20_000, 1 << 30))
        source = _usually(choice, "leader", "follower")
        settings["archive"] = ArchiveConfig("simulated", 1.0, 20.0, 0.0, pending_bytes, source=source)
    return settings


def _own_settings(choice: random.Random, has_quota: bool) -> dict[str, Any]:
    """The flags in which members may differ."""
    return {
        "quota_backend_bytes": choice.randrange(*QUOTAS_BYTES) if has_quota else _usually(choice, 0, -1),
        "prefix_quota": _usually(choice, (), PREFIX_QUOTAS) if has_quota else (),
        "auto_disarm": _usually(choice, False, True),
        "auto_defrag": _usually(choice, False, True),
        "auto_defrag_free_percent": _usually(choice, 50, 10, 90),
        "wal_dir": _usually(choice, "", "log"),  # below the root of its disk
        "initial_election_tick_advance": _usually(choice, True, False),
        "raft_read_timeout_seconds": _usually(choice, 5.0, 8.0),
        "raft_write_timeout_seconds": _usually(choice, 5.0, 8.0),
        "memory_budget_bytes": _usually(choice, 0, MEMORY_BUDGET_BYTES_MIN),
        "max_snapshots": _usually(choice, 5, 0, 1),
        "max_wals": _usually(choice, 5, 0, 1),
        "backend_batch_interval_seconds": _usually(choice, 0.0, 0.01, 2.0, 20.0),
        "backend_batch_limit": _usually(choice, 0, 1, 20),
        "bootstrap_defrag_threshold_megabytes": _usually(choice, 0, 1),
        "compaction_batch_limit": choice.choice((0, 20, 100)),
        "compaction_sleep_interval_seconds": _usually(choice, 0.0, 0.001, 0.05),
    }
