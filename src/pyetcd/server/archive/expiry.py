"""Removes the objects that no promised moment needs.

The oldest promised moment needs the last base before it, and the segments after that base. The base is read
in full before anything older is removed. A retired timeline (see `lineage`) stays whole until its successor
has run for the retention that the retired one recorded. So a member that starts empty by mistake removes
nothing, and no cluster's setting shortens what another has promised.

An object that is cold or protected holds back only what depends on it. The error comes after the other
removals.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from pyetcd.config.server_config import ArchiveConfig
from pyetcd.server.archive.catalog import Catalog
from pyetcd.server.archive.errors import ArchiveError, Cold, Protected
from pyetcd.server.archive.layout import Base, number_in, timelines
from pyetcd.server.archive.lineage import clusters, retired_by
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.stores import ObjectStore


class Obstacles:
    """Collects the errors of single objects, so that an expiry can do the rest of its work first."""

    def __init__(self) -> None:
        self._errors: list[ArchiveError] = []

    @contextmanager
    def noting(self) -> Iterator[None]:
        """End the block at a cold or protected object, and keep its error."""
        try:
            yield
        except (Cold, Protected) as error:
            self._errors.append(error)

    def raise_any(self) -> None:
        if self._errors:
            others = f", and {len(self._errors) - 1} more like it" if len(self._errors) > 1 else ""
            raise ArchiveError(f"some expired objects remain: {self._errors[0]}{others}")


def promised_seconds(catalogs: Sequence[Catalog]) -> float:
    """Return the longest retention that any cluster had at its newest base. 0 means for ever.

    Raises Cold if that base cannot tell.
    """
    for catalog in catalogs:
        _require_warm(catalog, catalog.descriptions[-1:])
    newest = {each.timeline.cluster_id: each.bases[-1].retention_seconds for each in catalogs if each.bases}
    if not all(newest.values()):
        return 0.0
    return max(newest.values(), default=0.0)


def _require_warm(catalog: Catalog, descriptions: Iterable[str]) -> None:
    for name in descriptions:
        if name in catalog.cold:
            raise Cold(catalog.cold[name])


def expired(catalogs: Sequence[Catalog], now: float, seconds: float, obstacles: Obstacles) -> dict[str, int]:
    """Return the sizes of the objects that the last `seconds` do not need, by name, in order of removal.

    With 0 seconds, each timeline keeps what it has promised.
    """
    found: dict[str, int] = {}
    for latest, retired in clusters(catalogs).items():
        for catalog in (latest, *retired):
            with obstacles.noting():
                kept_seconds = seconds or promised_seconds([catalog])
                if catalog is not latest and _covers_retention(latest, now, kept_seconds, bases_min=1):
                    found |= catalog.sizes
                else:
                    found |= _outdated(catalog, now, kept_seconds, bases_min=1)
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
    found: dict[str, int] = {}
    obstacles = Obstacles()
    with obstacles.noting():
        found |= _outdated(own, now, kept_seconds, bases_within(own_seconds))
    for catalog in retired_by(own, all_timelines):
        with obstacles.noting():
            seconds = promised_seconds([catalog]) if catalog.bases or catalog.cold else own_seconds
            if _covers_retention(own, now, seconds, bases_within(min(seconds, own_seconds))):
                found |= catalog.sizes
    remove(objects.store, _in_removal_order(found), obstacles)
    obstacles.raise_any()


def remove(store: ObjectStore, names: Iterable[str], obstacles: Obstacles) -> list[str]:
    """Remove objects that are in order of removal, and return the names of those that are gone.

    A base whose description is protected stays whole, with the segments up to the next base.
    """
    removed = []
    is_base_kept: dict[str, dict[int, bool]] = {}  # by timeline, and by the base's segment number
    for name in names:
        bases, number = is_base_kept.setdefault(name.partition("/")[0], {}), number_in(name)
        is_description = name.endswith(".base")
        if not is_description and bases.get(max((each for each in bases if each <= number), default=-1)):
            continue
        is_kept = True
        with obstacles.noting():
            store.delete(name)
            removed.append(name)
            is_kept = False
        if is_description:
            bases[number] = is_kept or bases.get(number, False)
    return removed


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
        _require_warm(catalog, catalog.descriptions[1:])  # one of them might have let older objects go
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
