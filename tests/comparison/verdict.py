"""Compares the views of two clusters, and holds the differences against the list."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.comparison.views import SERVED, View

Views = dict[tuple[str, str], View]
"""By the fault and the cluster, which is "go", "default" or "gates-off"."""


@dataclass(frozen=True)
class Difference:
    fault: str
    bystander: str
    go: set[str]
    ours: set[str]

    def __str__(self) -> str:
        return f"{self.fault} | {self.bystander} | Go etcd {sorted(self.go)} | pyetcd {sorted(self.ours)}"


@dataclass(frozen=True, kw_only=True)
class Row:
    """A known difference. The manual shows the first three fields, and the others are regular expressions.

    `only_go` and `only_ours` must match each fact that only that side shows.
    """

    what: str
    reason: str
    remains_without_gates: bool
    faults: str
    bystanders: str
    only_go: str = ""
    only_ours: str = ""

    def explains(self, found: Difference) -> bool:
        return bool(
            re.fullmatch(self.faults, found.fault)
            and re.fullmatch(self.bystanders, found.bystander)
            and all(re.fullmatch(self.only_go, fact) for fact in found.go - found.ours)
            and all(re.fullmatch(self.only_ours, fact) for fact in found.ours - found.go)
        )


def differences(fault: str, go: View, ours: View) -> list[Difference]:
    """Return what differs, apart from a success in place of a failure."""
    return [
        Difference(fault, name, go[name], ours[name])
        for name in go
        if go[name] != ours[name] and not (SERVED in ours[name] and ours[name] <= go[name] | {SERVED})
    ]


def complaints(views: Views, rows: Sequence[Row], faults: Sequence[str]) -> Iterator[str]:
    """Name each difference without a row, and each row without a difference.

    A row need not show if it is about one of `faults` that has no views.
    """
    remaining = [row for row in rows if row.remains_without_gates]
    for cluster, listed in (("default", rows), ("gates-off", remaining)):
        found, left_out = [], []
        for fault in faults:
            if (fault, "go") in views and (fault, cluster) in views:
                found += differences(fault, views[fault, "go"], views[fault, cluster])
            else:
                left_out.append(fault)
        for each in found:
            if not any(row.explains(each) for row in listed):
                yield f"{cluster}: not listed: {each}"
        for row in listed:
            if not any(map(row.explains, found)) and not any(re.fullmatch(row.faults, f) for f in left_out):
                yield f"{cluster}: listed, but not seen: {row.what}"
