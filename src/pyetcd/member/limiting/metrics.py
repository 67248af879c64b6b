"""Exports the limits of prefixes and users. Only the private families name them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from pyetcd.base.metrics import Registry, Row
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.limiting.limits import Limits
from pyetcd.member.limiting.meters import Meter
from pyetcd.proto.limits import Kind

_MODES = {False: "refuse", True: "count"}  # by `count_only`


def export_limits(registry: Registry, limits: Limits, config: ServerConfig) -> None:
    def public(
        name: str, kind: str, text: str, labels: Sequence[str], rows: Callable[[], Iterable[Row]]
    ) -> None:
        registry.rows(name, kind, text, labels).rows = rows

    def private(name: str, kind: str, text: str, read: Callable[[Meter], float]) -> None:
        family = registry.rows(name, kind, text, ("kind", "mode", "source", "subject"))
        family.rows = lambda: [(_labels(meter), read(meter)) for meter in limits.meters]
        family.is_private = True

    private("pyetcd_limit_max", "gauge", "The limit of a prefix or a user.", lambda one: one.limit.maximum)
    private("pyetcd_limit_use", "gauge", "The use of a limit, in its unit.", lambda one: one.use())
    private("pyetcd_limit_exceeded_total", "counter", "Requests beyond a limit.", lambda one: one.exceeded)
    public(
        "pyetcd_limits_highest_use_ratio",
        "gauge",
        "The use of the fullest limit, as a share of it.",
        ("kind", "mode"),
        lambda: _highest(limits.meters),
    )
    public(
        "pyetcd_limits_exceeded_total",
        "counter",
        "Requests beyond any stored limit.",
        ("kind", "mode"),
        lambda: _exceeded(limits),
    )
    public(
        "pyetcd_limits_stored",
        "gauge",
        "Keys of limits, by whether they are in force.",
        ("state",),
        lambda: [(("valid",), len(limits.stored.valid)), (("ignored",), limits.stored.ignored)],
    )
    flags = {
        "max-requests-per-connection": config.max_requests_per_connection,
        "max-requests-per-user": config.max_requests_per_user,
        "prefix-quota": sum(meter.limit.maximum for meter in limits.meters if not meter.is_stored),
    }
    public(
        "pyetcd_limits_flag",
        "gauge",
        "The limit that a flag sets, or the sum if it sets several.",
        ("flag",),
        lambda: [((flag,), value) for flag, value in flags.items()],
    )


def _labels(meter: Meter) -> tuple[str, ...]:
    limit = meter.limit
    return limit.kind.value, _MODES[limit.count_only], "stored" if meter.is_stored else "flag", meter.subject


def _highest(meters: Iterable[Meter]) -> Iterable[Row]:
    highest: dict[tuple[str, ...], float] = {}
    for meter in meters:
        labels = _labels(meter)[:2]
        highest[labels] = max(highest.get(labels, 0.0), meter.use() / max(meter.limit.maximum, 1))
    return highest.items()


def _exceeded(limits: Limits) -> Iterator[Row]:
    """Yield every series from the start, because `rate` would miss the first step of a new one."""
    counts = limits.exceeded()
    for kind in Kind:
        for count_only, mode in _MODES.items():
            yield (kind.value, mode), counts[kind, count_only]
