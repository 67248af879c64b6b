"""Tells from the members' metrics who is near a limit, and which members enforce none."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from pyetcd.base.gotext import decimal_size
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore.observing.facts import CROWDED_SHARE, Observed, Seen
from pyetcd.proto.limits import RESERVED, Kind

STORED = "pyetcd_limits_stored"
LISTED_MAX = 20


@dataclass(frozen=True, slots=True)
class Use:
    """A limit at the member that sees most of it used. Only root learns its `subject` and `maximum`."""

    kind: str
    subject: str
    maximum: int
    percent: int
    count_only: bool
    member: str

    @property
    def sentence(self) -> str:
        who = "user" if self.kind == Kind.REQUEST_RATE.value else "prefix"
        if self.subject:
            amount = f"{self.maximum:,}" if who == "user" else decimal_size(self.maximum)
            text = f'the {who} "{self.subject}" uses {self.percent}% of its {self.kind} limit of {amount}'
        else:
            text = f"a {who} whose name only root sees uses {self.percent}% of its {self.kind} limit"
        return f"{text} at {self.member}{', which is only counted' * self.count_only}"


@dataclass(frozen=True, slots=True)
class LimitUse:
    """`near` has the fullest first. `unenforced_by` names members, and only if limits are stored."""

    near: list[Use]
    unenforced_by: list[str]

    @property
    def near_sentences(self) -> list[str]:
        more = len(self.near) - LISTED_MAX
        return [use.sentence for use in self.near[:LISTED_MAX]] + [f"{more} more are near"] * (more > 0)

    @property
    def sentences(self) -> list[str]:
        return self.near_sentences + [f"{name} enforces no stored limit" for name in self.unenforced_by]


def limit_use(observed: Observed) -> LimitUse:
    """Sum up the limits. A member whose metrics are out of reach is not judged."""
    members = [seen for seen, _ in observed.responding]
    fullest: dict[tuple[str, str, int], Use] = {}
    for use in sorted((use for seen in members for use in _uses(seen)), key=lambda use: -use.percent):
        if use.percent >= 100 * CROWDED_SHARE:
            fullest.setdefault((use.kind, use.subject, use.maximum), use)
    are_stored = observed.stores_limits or any(seen.metrics.whole(STORED, state="valid") for seen in members)
    lacking = [seen for seen in members if seen.metrics.member_id and not seen.metrics.series(STORED)]
    return LimitUse(list(fullest.values()), [seen.name for seen in lacking] if are_stored else [])


def _uses(seen: Seen) -> Iterator[Use]:
    metrics = seen.metrics
    maxima = {tuple(labels.values()): value for labels, value in metrics.series("pyetcd_limit_max")}
    for labels, value in metrics.series("pyetcd_limit_use" if maxima else "pyetcd_limits_highest_use_ratio"):
        maximum = int(maxima.get(tuple(labels.values()), 0))
        if maximum or not maxima:  # else the limit has come during the scrape
            percent, count_only = round(100 * value / (maximum or 1)), labels["mode"] == "count"
            yield Use(labels["kind"], labels.get("subject", ""), maximum, percent, count_only, seen.name)


def stores_limits(client: Client) -> bool:
    """Return whether the cluster has keys of limits. It is False if this client cannot read them."""
    try:
        return client.range(RESERVED, prefix=True, count_only=True, serializable=True).total > 0
    except EtcdError:
        return False
