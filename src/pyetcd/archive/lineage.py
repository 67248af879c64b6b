"""Works out which of the timelines in a place belong to one cluster.

A timeline *retires* an older one that it continues, provided that this had ended when it began. It continues
the timelines with its cluster ID, and the one that its cluster was restored from. Timelines that were written
at the same time belong to different clusters, such as a cluster and its test copy, whatever their IDs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.archive.backlog import SKEW_MS
from pyetcd.archive.catalog import Catalog
from pyetcd.archive.errors import ArchiveError
from pyetcd.archive.layout import Origin, Timeline


def retired_by(
    heir: Catalog, timelines: Sequence[Timeline], catalog_of: Callable[[Timeline], Catalog] = Catalog
) -> list[Catalog]:
    """Return the timelines that `heir` has retired, also through others. Unrelated ones are not read."""
    line = [heir]
    for later in line:
        origin = later.origin()
        for timeline in timelines:
            is_known = any(timeline.name == each.timeline.name for each in line)
            if not is_known and _continues(later.timeline, origin, timeline):
                catalog = catalog_of(timeline)
                runs = catalog.runs()
                if not runs or runs[-1].end.unix_ms <= origin.unix_ms + SKEW_MS:
                    line.append(catalog)
    return line[1:]


def _continues(later: Timeline, origin: Origin, earlier: Timeline) -> bool:
    if earlier.cluster_id == later.cluster_id:
        return earlier.serial < later.serial
    return earlier.name == origin.restored_from


def clusters(catalogs: Sequence[Catalog]) -> dict[Catalog, list[Catalog]]:
    """Return each timeline that is not retired, with those that it has retired."""
    by_timeline = {catalog.timeline: catalog for catalog in catalogs}
    lines = {each: retired_by(each, list(by_timeline), by_timeline.__getitem__) for each in catalogs}
    retired = {catalog for line in lines.values() for catalog in line}
    return {catalog: line for catalog, line in lines.items() if catalog not in retired}


def require_one_cluster(catalogs: Sequence[Catalog]) -> None:
    if len(clusters(catalogs)) > 1:
        names = ", ".join(catalog.timeline.name for catalog in catalogs)
        raise ArchiveError(f"several clusters have timelines here; choose one with --timeline: {names}")
