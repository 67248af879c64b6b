"""Checks the archive of a random run against what its clients and watchers have seen."""

from __future__ import annotations

import math
import random
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pyetcd.member.applying.outcomes import UNKNOWN, is_summary
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.server.archive.catalog import Catalog, Window, find
from pyetcd.server.archive.errors import ArchiveError, Damaged
from pyetcd.server.archive.replay import Wish
from tests.clusters.history import Outcome, Violation
from tests.simulator.world.surroundings import EPOCH

if TYPE_CHECKING:
    from tests.simulator.runs.with_faults import Run

MOMENTS = 100
ROUNDING_SECONDS = 0.001  # a time includes its whole millisecond
FLOAT_SECONDS = 1e-6  # the precision of a Unix time
OUTSIDE = "is outside the archive's window"
NEAREST = re.compile(r"the nearest moments are revision (\d+) at \S+ and revision (\d+) at")


def check(run: Run) -> None:
    """Raise Violation unless the cluster has one timeline, in which any time is exact or refused.

    The archive must have the last revision, and all of its bases.
    """
    catalogs = run.cluster.archive.catalogs()
    if len(catalogs) > 1 + bool(run.plan.disaster):
        raise Violation(f"one cluster has the timelines {[each.timeline.name for each in catalogs]}")
    check_outcomes(catalogs)
    if any(fault.kind == "clock set" for fault in run.schedule):
        return  # the members' times are not the clients'
    answered = [each for client in run.clients for each in client.done if each.outcome is Outcome.OK]
    known = [(each.returned, each.revision) for each in answered]
    for watcher in run.watchers:
        known += [(at, revision) for at, (revision, _) in zip(watcher.told, watcher.seen, strict=True)]
    if not known:
        return
    choice, first, last = random.Random(run.seed), min(known)[0], max(known)[0]
    moments = [choice.uniform(first, last) for _ in range(MOMENTS)]
    moments += [at + ROUNDING_SECONDS for at, _ in choice.choices(known, k=MOMENTS)]
    moments += [
        each.invoked - ROUNDING_SECONDS for each in choice.sample(answered, min(len(answered), MOMENTS))
    ]
    based_at = run.cluster.archive.first_base_at()
    for unix_ms in (int((EPOCH + each) * 1000) for each in moments):
        moment = unix_ms / 1000 - EPOCH
        before, after = moment - FLOAT_SECONDS, moment + ROUNDING_SECONDS + FLOAT_SECONDS
        least = max((revision for at, revision in known if at < before), default=0)
        unasked = (each.revision for each in answered if each.changed and each.invoked > after)
        most = min(unasked, default=math.inf) - 1
        check_moment(catalogs, unix_ms, least, most, is_due=based_at < before and most < math.inf)


def own_windows(run: Run) -> list[Window]:
    """Return the windows of today's cluster. Those from before a restore have another cluster's ID."""
    own = {each.member.cluster_id for each in run.cluster.machines if each.member}
    return [each for each in run.cluster.archive.windows() if each.catalog.timeline.cluster_id in own]


def check_keys(run: Run, revision: int, read: Sequence[KeyValue]) -> None:
    """Raise Violation unless a restore has the keys that a client has `read`. Raises ArchiveError."""
    _, restored = run.cluster.archive.look_at(
        Wish(revision), [own_windows(run)[-1].catalog], lambda replay: None
    )
    if restored != list(read):
        odd = [kv.key for kv in (*restored, *read) if kv not in restored or kv not in read]
        raise Violation(
            f"the archive has other keys at revision {revision} than a client has read: {odd[:3]}"
        )


def check_outcomes(catalogs: Sequence[Catalog]) -> None:
    """Raise Violation if an entry lacks its outcome, unless a summary after it shows a restart.

    A replay passes over an unknown outcome, so it would not notice that.
    """
    for catalog in catalogs:
        batches = []
        for number in catalog.numbers:
            with suppress(Damaged):  # its writer has died
                batches += catalog.timeline.segment(number)[1]
        for batch in batches:
            recorded = zip(batch.entries_after(0), batch.outcomes_after(0), strict=True)
            for entry, outcome in reversed(list(recorded)):
                if is_summary(outcome):
                    break
                if entry and outcome == UNKNOWN:
                    raise Violation(f"the batch that ends at entry {batch.entry} lacks an outcome")


def check_moment(catalogs: list[Catalog], unix_ms: int, least: int, most: float, *, is_due: bool) -> None:
    """A moment `is_due` if a base was stored before it, and a write was asked for after it."""
    moment = unix_ms / 1000 - EPOCH
    try:
        low = high = find(catalogs, unix_ms=unix_ms).revision
    except ArchiveError as error:
        if OUTSIDE in str(error) and not is_due:
            return
        if (nearest := NEAREST.search(str(error))) is None:
            raise Violation(f"the archive refuses {moment:.3f} without the revisions: {error}") from None
        low, high = int(nearest[1]), int(nearest[2])
    if high < least or low > most:
        raise Violation(f"the archive has revisions {low} to {high} for {moment:.3f}, not {least} to {most}")
