"""Removes the objects that no promised moment needs.

The oldest promised moment needs the last base before it, and the segments after that base. The base is read
in full before anything older is removed. A timeline that has ended keeps its last base until a later timeline
of its cluster covers the whole retention. So a member that starts empty by mistake removes nothing.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.archive.catalog import Catalog
from pyetcd.archive.layout import Base, number_in, timelines
from pyetcd.archive.objects import Objects
from pyetcd.config.server_config import ArchiveConfig


def promised_seconds(catalogs: Sequence[Catalog]) -> float:
    """Return the longest retention that any cluster had at its newest base. 0 means for ever."""
    newest = {each.timeline.cluster_id: each.bases[-1].retention_seconds for each in catalogs if each.bases}
    return max(newest.values(), default=0.0) if all(newest.values()) else 0.0


def expired(catalogs: Sequence[Catalog], now: float, seconds: float, bases_min: int = 1) -> dict[str, int]:
    """Return the sizes of the objects that the last `seconds` do not need, by name, in order of removal."""
    cutoff_ms = int((now - seconds) * 1000)
    found: dict[str, int] = {}
    covered: set[int] = set()  # IDs of clusters
    for catalog in reversed(catalogs):
        sizes = catalog.base_sizes | catalog.log_sizes
        has_ended = all(run.end.unix_ms < cutoff_ms for run in catalog.runs())
        if has_ended and catalog.timeline.cluster_id in covered:
            found |= sizes
        elif base := _oldest_needed(catalog, cutoff_ms, int(now * 1000), bases_min):
            found |= {name: size for name, size in sizes.items() if number_in(name) < base.segment}
            if not has_ended:
                covered.add(catalog.timeline.cluster_id)
    # Descriptions go first, so that an interruption leaves no base without its parts or its segments.
    return dict(sorted(found.items(), key=lambda item: (not item[0].endswith(".base"), item[0])))


def _oldest_needed(catalog: Catalog, cutoff_ms: int, now_ms: int, bases_min: int) -> Base | None:
    old: list[Base] = []
    for base in catalog.bases[: max(len(catalog.bases) + 1 - bases_min, 0)]:
        if base.moment.unix_ms <= cutoff_ms:
            old.append(base)
        elif base.moment.unix_ms <= now_ms:
            break  # if a later base looks older than this one, its clock was wrong
    return next(filter(catalog.is_sound, reversed(old)), None)


def expire_cluster(objects: Objects, cluster_id: int, config: ArchiveConfig, now: float) -> None:
    """Apply a member's retention. It also counts bases, so a clock that jumps ahead cannot shorten it."""
    catalogs = [Catalog(timeline) for timeline in timelines(objects) if timeline.cluster_id == cluster_id]
    bases_min = int(config.retention_seconds / max(config.base_interval_seconds, config.interval_seconds)) + 1
    for name in expired(catalogs, now, config.retention_seconds, bases_min):
        objects.store.delete(name)
