"""Removes the objects that no promised moment needs.

The oldest promised moment needs the last base before it, and the segments after that base. The base is read
in full before anything older is removed. A retired timeline (see `lineage`) stays whole until its successor
has run for the retention that the retired one recorded. So a member that starts empty by mistake removes
nothing, and no cluster's setting shortens what another has promised.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.archive.catalog import Catalog
from pyetcd.archive.layout import Base, number_in, timelines
from pyetcd.archive.lineage import clusters, retired_by
from pyetcd.archive.objects import Objects
from pyetcd.config.server_config import ArchiveConfig


def promised_seconds(catalogs: Sequence[Catalog]) -> float:
    """Return the longest retention that any cluster had at its newest base. 0 means for ever."""
    newest = {each.timeline.cluster_id: each.bases[-1].retention_seconds for each in catalogs if each.bases}
    if not all(newest.values()):
        return 0.0
    return max(newest.values(), default=0.0)


def expired(catalogs: Sequence[Catalog], now: float, seconds: float, bases_min: int = 1) -> dict[str, int]:
    """Return the sizes of the objects that the last `seconds` do not need, by name, in order of removal.

    With 0 seconds, each timeline keeps what it has promised.
    """
    found: dict[str, int] = {}
    for latest, retired in clusters(catalogs).items():
        for catalog in (latest, *retired):
            kept_seconds = seconds or promised_seconds([catalog])
            if catalog is not latest and _covers_retention(latest, now, kept_seconds, bases_min):
                found |= catalog.sizes
            else:
                found |= _outdated(catalog, now, kept_seconds, bases_min)
    return _in_removal_order(found)


def expire_cluster(
    objects: Objects, cluster_id: int, config: ArchiveConfig, now: float, timeline: str = ""
) -> None:
    """Apply a member's retention to its `timeline`, by default the cluster's last, and remove retired ones.

    This also counts bases, so a clock that jumps ahead cannot shorten a retention.
    """

    def bases_within(seconds: float) -> int:
        return int(seconds / max(config.base_interval_seconds, config.interval_seconds)) + 1

    all_timelines = timelines(objects)
    own_seconds = config.retention_seconds
    named = [each for each in all_timelines if each.cluster_id == cluster_id and timeline in ("", each.name)]
    if not named:
        return
    own = Catalog(named[-1])
    promises = [own_seconds]
    if any(each.cluster_id == cluster_id and each.serial > own.timeline.serial for each in all_timelines):
        # This member may be a copy of a data directory, which has pushed the original out of its timeline.
        promises += [base.retention_seconds for base in own.bases]
    kept_seconds = max(promises) if all(promises) else 0.0
    found = _outdated(own, now, kept_seconds, bases_within(own_seconds))
    for catalog in retired_by(own, all_timelines):
        seconds = promised_seconds([catalog]) if catalog.bases else own_seconds
        if _covers_retention(own, now, seconds, bases_within(min(seconds, own_seconds))):
            found |= catalog.sizes
    for name in _in_removal_order(found):
        objects.store.delete(name)


def _covers_retention(latest: Catalog, now: float, seconds: float, bases_min: int) -> bool:
    """Return whether a timeline began at least `seconds` ago, and can be restored."""
    is_old = seconds > 0 and latest.origin().unix_ms <= (now - seconds) * 1000
    return is_old and len(latest.bases) >= bases_min and latest.is_sound(latest.bases[-1])


def _outdated(catalog: Catalog, now: float, seconds: float, bases_min: int) -> dict[str, int]:
    """Return the sizes of a timeline's objects that precede the oldest base that is needed, by name."""
    if not seconds:
        return {}
    base = _oldest_needed(
        catalog, cutoff_ms=int((now - seconds) * 1000), now_ms=int(now * 1000), bases_min=bases_min
    )
    if base is None:
        return {}
    return {name: size for name, size in catalog.sizes.items() if number_in(name) < base.segment}


def _oldest_needed(catalog: Catalog, cutoff_ms: int, now_ms: int, bases_min: int) -> Base | None:
    """Return the last sound base up to `cutoff_ms` from which at least `bases_min` bases remain."""
    old: list[Base] = []
    candidate_count = max(len(catalog.bases) + 1 - bases_min, 0)
    for base in catalog.bases[:candidate_count]:
        if base.moment.unix_ms <= cutoff_ms:
            old.append(base)
        elif base.moment.unix_ms <= now_ms:
            break  # if a later base looks older than this one, its clock was wrong
    for base in reversed(old):
        if catalog.is_sound(base):
            return base
    return None


def _in_removal_order(sizes: dict[str, int]) -> dict[str, int]:
    """Sort objects for their removal, the descriptions of bases first.

    An interruption then leaves no base without its parts or its segments.
    """
    descriptions = sorted(name for name in sizes if name.endswith(".base"))
    others = sorted(name for name in sizes if not name.endswith(".base"))
    return {name: sizes[name] for name in descriptions + others}
