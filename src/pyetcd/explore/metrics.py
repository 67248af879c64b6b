"""Parses a member's metrics. prometheus_client would add `_total` to the names of counters."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

PUTS, READS = "etcd_mvcc_put_total", "etcd_mvcc_range_total"
FSYNC_SECONDS, FSYNCS = (f"etcd_disk_wal_fsync_duration_seconds_{end}" for end in ("sum", "count"))
QUOTA = "etcd_server_quota_backend_bytes"
HEALTH_CHECKS, HAS_ARCHIVE = "etcd_server_health_success", "pyetcd_archive_healthy"
ACTIONS = "pyetcd_autopilot_actions_total"
METRICS = frozenset({PUTS, READS, FSYNC_SECONDS, FSYNCS, QUOTA, HEALTH_CHECKS, HAS_ARCHIVE})

_LINE = re.compile(r"^([A-Za-z_]\w*)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_ESCAPE = re.compile(r"\\(.)")

Series = tuple[Mapping[str, str], float]


@dataclass(frozen=True, slots=True)
class Scrape:
    """It is empty if the member's metrics are out of reach. `at` is the Unix time of the scrape."""

    families: Mapping[str, list[Series]] = field(default_factory=dict)
    at: float = 0.0

    @classmethod
    def parse(cls, text: str, at: float) -> Scrape:
        families: dict[str, list[Series]] = {}
        for name, labels, number in _LINE.findall(text):
            with suppress(ValueError):
                if math.isfinite(value := float(number)):
                    families.setdefault(name, []).append((_labels(labels), value))
        return cls(families, at)

    def series(self, name: str, **wanted: str) -> list[Series]:
        return [each for each in self.families.get(name, ()) if wanted.items() <= each[0].items()]

    def value(self, name: str, **wanted: str) -> float | None:
        return next((value for _, value in self.series(name, **wanted)), None)

    def whole(self, name: str, **wanted: str) -> int:
        """Return a value as an integer, or 0 if it is missing."""
        return int(self.value(name, **wanted) or 0)

    def label(self, name: str, label: str) -> str:
        return next((labels.get(label, "") for labels, _ in self.series(name)), "")

    @property
    def member_id(self) -> int:
        """Whose metrics these are, or 0. A load balancer may send HTTP and gRPC to different members."""
        return int(self.label("etcd_server_id", "server_id") or "0", 16)

    def slower_than(self, histogram: str, seconds: float, **wanted: str) -> int:
        """Count the observations in the buckets that begin at `seconds` or later."""
        buckets = self.series(f"{histogram}_bucket", **wanted)
        within = [count for labels, count in buckets if round(float(labels["le"]), 9) >= seconds]
        return self.whole(f"{histogram}_count", **wanted) - int(min(within)) if within else 0

    def certificate_ends(self) -> dict[str, float]:
        """Return when pyetcd's certificates expire, by the flag of their file, or `clients` or `peers`."""
        series = self.series("pyetcd_certificate_expiry_timestamp_seconds")
        return {labels.get("of", ""): end for labels, end in series}

    def certificate_lifetime(self, of: str) -> float:
        """Return for how many seconds one of `certificate_ends` was issued, or infinity if unknown."""
        return self.value("pyetcd_certificate_lifetime_seconds", of=of) or math.inf

    def since(self, before: Scrape, histogram: str) -> Scrape:
        """Return the observations that a histogram has gained since an earlier scrape."""
        gained = {
            name: [
                (labels, value - (before.value(name, **labels) or 0)) for labels, value in self.series(name)
            ]
            for name in (f"{histogram}_{end}" for end in ("bucket", "count", "sum"))
        }
        return Scrape(gained, self.at)


def _labels(text: str) -> dict[str, str]:
    return {name: _ESCAPE.sub(_unescaped, value) for name, value in _LABEL.findall(text)}


def _unescaped(escape: re.Match[str]) -> str:
    return "\n" if escape[1] == "n" else escape[1]


def quota(found: dict[str, float]) -> int:
    """Return the quota among a member's METRICS, or 0. Before 3.6, etcd's status lacks it."""
    return int(found.get(QUOTA, 0))


def values(text: str, names: frozenset[str]) -> dict[str, float]:
    """Return the values of the named metrics that occur in the text without labels."""
    found = Scrape.parse(text, 0.0)
    return {name: value for name in names for labels, value in found.series(name) if not labels}
