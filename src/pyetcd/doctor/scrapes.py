"""Scrapes a member's metrics and reads them, with labels and histograms. `etcdctl top` uses it too."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from pyetcd.explore.metrics import fetch
from pyetcd.net.dialing import Tls
from pyetcd.net.endpoints import Target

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
            try:
                value = float(number)
            except ValueError:
                continue
            if math.isfinite(value):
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

    def slower_than(self, histogram: str, seconds: float, **wanted: str) -> int:
        """Count the observations in the buckets that begin at `seconds` or later."""
        buckets = self.series(f"{histogram}_bucket", **wanted)
        within = [count for labels, count in buckets if round(float(labels["le"]), 9) >= seconds]
        return self.whole(f"{histogram}_count", **wanted) - int(min(within)) if within else 0

    def certificate_ends(self) -> dict[str, float]:
        """Return when pyetcd's certificates expire, by the flag of their file, or `clients` or `peers`."""
        series = self.series("pyetcd_certificate_expiry_timestamp_seconds")
        return {labels.get("of", ""): end for labels, end in series}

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
    found = dict(_LABEL.findall(text))
    if "\\" not in text:
        return found
    return {name: _ESCAPE.sub(_unescaped, value) for name, value in found.items()}


def _unescaped(escape: re.Match[str]) -> str:
    return "\n" if escape[1] == "n" else escape[1]


def scrape(target: Target, tls: Tls | None, seconds: float, token: str = "") -> Scrape:
    """Fetch a client port's metrics as the user of `token`. A Unix socket's are empty. Raises Unknown."""
    if target.address.startswith("unix"):
        return Scrape()
    scheme = "https" if target.speaks_tls(tls is not None) else "http"
    return Scrape.parse(fetch(f"{scheme}://{target.name}/metrics", tls, seconds, token), time.time())
