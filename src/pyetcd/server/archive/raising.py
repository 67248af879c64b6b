"""Chooses by how much a restore from an archive raises the revision.

Clients must never see a revision twice with different contents. So the new one lies far above all that the
archive knows, also those of an earlier restore. Each member is restored on its own, so the number must not
follow the small steps of a cluster that still runs.

Members that were restored at different revisions refuse each other (`store/cluster/incarnation.py`). Users,
roles and leases change without a revision, so the index of the last entry is added too. Then that holds for
any two states, such as the newest ones of an archive that grew between two members' restores.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.errors import ArchiveError, Unreadable
from pyetcd.server.archive.layout import Origin, Timeline, segment_numbers, time_in, timelines
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.tips import Tip, tip_among
from pyetcd.store.cluster.incarnation import FOUNDED, raised_id

STEP: Final = 1_000_000_000  # far more revisions than a cluster makes without archiving them


def raise_for(objects: Objects, source: str, restored: Moment, *, shared_id: int) -> int:
    """Return the amount to add to the revision of a state that was restored from the timeline `source`.

    `shared_id` is the ID that the flags of several members give. Raise ArchiveError if that cluster
    has already run from this state. A late member needs the same revision, and a second restore a higher one.
    """
    start = restored.revision + restored.entry
    highest = start
    for tip in _tips(objects, source, restored.unix_ms):
        highest = max(highest, tip.segment.end.revision)
        began = Origin.parse(tip.segment.origin).incarnation.origin - FOUNDED
        is_shared = shared_id and tip.timeline.cluster_id in (shared_id, raised_id(shared_id, began))
        if is_shared and began > start and (began - start) % STEP == 0:
            raise ArchiveError(
                f"this cluster was restored to this state before, and has run as {tip.timeline.name}; "
                "to restore all members again, choose a new --initial-cluster-token; to restore one that was "
                f"left out, add --bump-revision {began - restored.revision}"
            )
    return restored.entry + STEP * (round((highest - start) / STEP) + 1)


def tells_states_apart(amount: int, restored: Moment) -> bool:
    """Return whether an amount has the index of a state's last entry in it, as those of `raise_for` do."""
    return (amount - restored.entry) % STEP == 0


def _tips(objects: Objects, source: str, restored_ms: int) -> Iterator[Tip]:
    """Yield the tips. Raise ArchiveError if one is unknown, and an earlier restore may have raised it."""
    for timeline in timelines(objects):
        try:
            numbers = segment_numbers(timeline.log_sizes())
            tip = tip_among(timeline, numbers)
            if numbers and not tip and timeline.name != source and _has_base_since(timeline, restored_ms):
                raise ArchiveError(
                    f"{timeline.segment_name(numbers[-1])} is cold or damaged, so the highest revision that "
                    "clients have seen is unknown"
                )
        except Unreadable:
            continue  # with another key, it is another cluster's
        except ArchiveError as error:
            raise ArchiveError(f"{error}; to restore without that timeline, give --bump-revision") from None
        if tip:
            yield tip


def _has_base_since(timeline: Timeline, unix_ms: int) -> bool:
    return any(time_in(name) >= unix_ms for name in timeline.base_sizes() if name.endswith(".base"))
