"""Draws the world of a careless seed: the members' flags, and the blunders in their order."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.simulator.runs.careless.blunders import KINDS, UNDISTURBED
from tests.simulator.runs.careless.estate import SITES

BLUNDER_SECONDS = 20.0  # of `--run-seconds`, for each blunder at most. It takes as long as it needs.
TIMINGS_MS = ((100, 1000), (100, 1000), (100, 500), (200, 1000), (200, 2000))
QUOTAS_BYTES = (0, 0, -1, 4 << 20, 64 << 20)  # the ledger comes near none of them
NO_PROMOTIONS = {"explicit": frozenset({"auto-promote-learners"}), "auto_promote_learners": False}


class Blunder(NamedTuple):
    """`seed` decides its details. So many `faults` strike meanwhile."""

    kind: str
    seed: int
    faults: int


@dataclass(frozen=True, slots=True)
class Plan:
    """`settings` are `ServerConfig` fields for all members, and `own_settings` those of each machine."""

    size: int
    settings: Mapping[str, Any]
    own_settings: Sequence[Mapping[str, Any]]
    restart_seconds: float
    schedule: Sequence[Blunder]

    def __str__(self) -> str:
        return "\n".join(
            (
                f"a careless operator; members: {self.size}; restarts after {self.restart_seconds} s",
                f"flags: {self.settings}",
                *(f"  machine {at}: {own}" for at, own in enumerate(self.own_settings, 1)),
            )
        )


def draw(seed: int, seconds: float) -> Plan:
    choice = random.Random(seed)
    count = choice.randint(1, max(1, int(seconds / BLUNDER_SECONDS)))
    kinds = dict.fromkeys(choice.choices(list(KINDS), [weight for weight, _ in KINDS.values()], k=count))
    # A member that differs must not spread its data by a snapshot, which would harm etcd too.
    differs = "silent difference" in kinds
    piloted = choice.choice((1.0, 1.0, 1.0, 1.0, 0.6, 0.6, 0.0))  # shares of the machines
    unpromoting = choice.choice((0.0, 0.0, 0.5, 1.0))
    settings = {
        "snapshot_count": choice.choice((20, 10_000)),
        "snapshot_catchup_entries": 5_000 if differs else choice.choice((5, 5_000)),
        "strict_reconfig_check": choice.random() < 0.8,
        "max_learners": choice.choice((1, 1, 2)),
    }
    return Plan(
        size=choice.choice((3, 3, 3, 3, 4, 5)),
        settings=settings,
        own_settings=[_own_settings(choice, piloted, unpromoting) for _ in range(SITES)],
        restart_seconds=choice.choice((1.0, 2.0, 5.0)),
        schedule=[_blunder(choice, kind) for kind in kinds],
    )


def _blunder(choice: random.Random, kind: str) -> Blunder:
    return Blunder(kind, choice.getrandbits(32), 0 if kind in UNDISTURBED else choice.choice((0, 0, 2, 5)))


def _own_settings(choice: random.Random, piloted: float, unpromoting: float) -> dict[str, Any]:
    heartbeat_ms, election_ms = choice.choice(TIMINGS_MS)
    return {
        "autopilot": choice.random() < piloted,
        "heartbeat_interval_ms": heartbeat_ms,
        "election_timeout_ms": election_ms,
        "quota_backend_bytes": choice.choice(QUOTAS_BYTES),
        "wal_dir": choice.choice(("", "", "log")),  # below the root of its disk
        **(NO_PROMOTIONS if choice.random() < unpromoting else {}),
    }
