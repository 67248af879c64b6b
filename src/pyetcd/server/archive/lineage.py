"""Works out which of the timelines in an archive belong to one cluster.

A timeline *retires* an older one that it continues, provided that this had ended when it began. It continues
the timelines with its cluster ID, also if restores have raised that, and the one that its cluster was
restored from. Timelines that were written at the same time belong to different clusters, such as a cluster
and its test copy, whatever their IDs. Only one of them can be a predecessor, so a later timeline retires none
of them but the one it was restored from.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from itertools import combinations

from pyetcd.server.archive.backlog import SKEW_MS
from pyetcd.server.archive.catalog import Catalog, RestorePoint
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import Origin, Timeline, time_in


def retired_by(
    successor: Catalog, timelines: Sequence[Timeline], catalog_of: Callable[[Timeline], Catalog] = Catalog
) -> list[Catalog]:
    """Return the timelines that `successor` has retired, also through others. Unrelated ones are not read."""
    ancestry = [successor]
    read = cache(catalog_of)
    others = [each for each in timelines if each.name != successor.timeline.name]
    for later in ancestry:  # the list grows as predecessors are found
        origin = later.origin()
        earlier = [read(each) for each in others if _continues(later.timeline, origin, each)]
        ended = [each for each in earlier if _ended_before(each, later)]
        for each in ended:
            if each in ancestry:
                continue
            if each.timeline.name == origin.restored_from or not any(_overlap(each, one) for one in ended):
                ancestry.append(each)
    return ancestry[1:]


def _continues(later: Timeline, origin: Origin, earlier: Timeline) -> bool:
    if earlier.cluster_id == later.cluster_id:
        return earlier.serial < later.serial
    is_raised = origin.incarnation.is_raised_from(earlier.cluster_id, later.cluster_id)
    return is_raised or earlier.name == origin.restored_from


def _ended_before(earlier: Catalog, later: Catalog) -> bool:
    runs = earlier.runs()
    return not runs or runs[-1].end.unix_ms <= later.origin().unix_ms + SKEW_MS


def _overlap(one: Catalog, other: Catalog) -> bool:
    return one is not other and not _ended_before(one, other) and not _ended_before(other, one)


def clusters(catalogs: Sequence[Catalog]) -> dict[Catalog, list[Catalog]]:
    """Return each timeline that is not retired, with those that it has retired."""
    by_timeline = {catalog.timeline: catalog for catalog in catalogs}
    ancestries = {each: retired_by(each, list(by_timeline), by_timeline.__getitem__) for each in catalogs}
    retired = {catalog for ancestry in ancestries.values() for catalog in ancestry}
    return {catalog: ancestry for catalog, ancestry in ancestries.items() if catalog not in retired}


def holder_of(revision: int, own: Catalog, newest_revision: int, timelines: Sequence[Timeline]) -> Catalog:
    """Return `own`, unless it never had a revision and just one of the timelines that it retired may have it.

    A revision that `own` has lost is not sought elsewhere: before a restore, its number meant another state.
    `newest_revision` is that of the cluster, which its archive may not have reached.
    """
    if _first_revision(own) <= revision <= newest_revision:
        return own
    holders = []
    for catalog in retired_by(own, timelines):
        runs = catalog.runs()
        if runs and _first_revision(catalog) <= revision <= runs[-1].end.revision:
            holders.append(catalog)
    if len(holders) == 1:
        return holders[0]
    return own


def _first_revision(catalog: Catalog) -> int:
    """Return the revision at which a timeline began, or 0. Earlier releases recorded it only in segment 1."""
    runs = catalog.runs()
    if runs and runs[0].numbers[0] == 1:
        return runs[0].start.revision
    return catalog.origin().revision


def left_out(own: Catalog, timelines: Sequence[Timeline], since_ms: int) -> list[Catalog]:
    """Return the other timelines that may have changes of the same cluster since a time."""
    ours, origin = own.timeline, own.origin()
    related = [
        each for each in timelines if each.cluster_id == ours.cluster_id or _continues(ours, origin, each)
    ]
    catalogs = [Catalog(each) for each in related if each.name != ours.name]
    return [each for each in catalogs if any(run.end.unix_ms >= since_ms for run in each.runs())]


def require_one_cluster(catalogs: Sequence[Catalog]) -> None:
    """Raise ArchiveError if more than one of the timelines is not retired."""
    if len(clusters(catalogs)) > 1:
        raise _several_clusters(catalogs)


def require_one_at_a_time(catalogs: Sequence[Catalog]) -> None:
    """Raise ArchiveError if two of the timelines were written at the same time.

    This suffices for a restore. A restored cluster may have a new ID and no record of its origin.
    """
    if any(_overlap(*pair) for pair in combinations(catalogs, 2)):
        raise _several_clusters(catalogs)


def require_no_successor(catalogs: Sequence[Catalog], target: RestorePoint, *, by_revision: bool) -> None:
    """Raise ArchiveError if a later timeline may be meant, although it cannot restore the wished state.

    A cluster that was restored with its numbers reuses them, and may not have archived the revision yet. If
    the newest state is wished, a later timeline may be cold.
    """
    chosen = target.window.catalog
    for other in catalogs:
        if other is chosen or _began_ms(other) <= _began_ms(chosen):
            continue
        if _first_revision(other) <= target.revision if by_revision else other.cold:
            wanted = f"its own revision {target.revision}" if by_revision else "a newer state"
            refusal = (
                f"timeline {other.timeline.name} began later and may have {wanted}, which it cannot restore "
                f"now; to restore that of the former one, add --timeline {chosen.timeline.name}"
            )
            raise ArchiveError("\n".join([refusal, *other.problems]))


def _began_ms(catalog: Catalog) -> int:
    """Return when a timeline began. If no segment can be read, go by the names of its bases."""
    return catalog.origin().unix_ms or min(map(time_in, catalog.descriptions), default=0)


def _several_clusters(catalogs: Sequence[Catalog]) -> ArchiveError:
    names = ", ".join(catalog.timeline.name for catalog in catalogs)
    return ArchiveError(f"several clusters have timelines here; choose one with --timeline: {names}")
