"""What a seed says about the members. The Go program draws the clients from the same seed."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

DEFAULT_BUDGET_MIB = 256
LOADS_MIB = {16: (24, 32, 48), 64: (72, 96), DEFAULT_BUDGET_MIB: (32, 144, 192)}  # by budget


@dataclass(frozen=True)
class Plan:
    seed: int
    members: int
    lanes: int
    budget_mib: int
    load_mib: int  # of each heavy role

    @classmethod
    def draw(cls, seed: int) -> Plan:
        choice = Random(seed).choice
        budget = choice(list(LOADS_MIB))
        return cls(seed, choice((1, 1, 1, 3)), choice((1, 3)), budget, choice(LOADS_MIB[budget]))

    def __str__(self) -> str:
        return (
            f"members {self.members}, lanes {self.lanes}, "
            f"budget {self.budget_mib} MiB, load {self.load_mib} MiB"
        )

    def variables(self) -> dict[str, str]:
        """The members' environment. Go etcd ignores these, whereas it would refuse a flag."""
        variables = {"PYETCD_LANES": str(self.lanes)}
        if self.budget_mib != DEFAULT_BUDGET_MIB:
            variables["ETCD_MEMORY_BUDGET_BYTES"] = str(self.budget_mib << 20)
        return variables
