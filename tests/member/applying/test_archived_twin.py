"""A database rebuilt from the archive equals the member's at every revision of a random log.

The replay compares each entry's outcome with the member's, so it also shows that none is refused falsely.
`TWINS_SEED` and `TWINS_ROUNDS` choose the logs, as in `test_twins`.
"""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest

from pyetcd.member.applying.outcomes import is_summary
from pyetcd.member.member import Member
from pyetcd.server.archive.backlog import Backlog
from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.catalog import Catalog
from pyetcd.server.archive.layout import Base, SegmentHeader, Timeline, part_names, timeline_name
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.replay import Wish, rebuild
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.member import virtual_time
from tests.member.driven_members import FedMember, Log, fed
from tests.member.random_log import Author

SEED = int(os.environ.get("TWINS_SEED", "1"))
ROUNDS = int(os.environ.get("TWINS_ROUNDS", "1"))
ENTRIES = 150
BUCKETS = set(schema.ALL_BUCKETS) - {schema.META, schema.MEMBERS, schema.MEMBERS_REMOVED}


def contents(backend: Backend) -> dict[bytes, object]:
    rows = {bucket: backend.scan(bucket, b"") for bucket in BUCKETS}
    return {**rows, schema.META: backend.get(schema.META, schema.SCHEDULED_COMPACT)}


def backlog_of(member: Member) -> Backlog:
    return Backlog(member._opened.storage, 1 << 30, member.note_outcomes().take)


async def write_base(timeline: Timeline, twin: FedMember) -> Moment:
    config = twin.member.config
    start, (_, database) = Moment(twin.log.last, 1, 0), await twin.snapshot()
    settings = config.heartbeat_interval_ms, config.election_timeout_ms, False
    base = Base(timeline.base_name(0, 1, 0), "", 0, start, len(database), *settings)
    timeline.prepare_part(*part_names(base), database)()
    timeline.write_base(base)
    return start


def write_segment(timeline: Timeline, start: Moment, backlog: Backlog) -> list[AppliedEntries]:
    """Archive the backlog, and return its batches as they are read back."""
    backlog.record()
    batches = backlog.next_segment(start)
    timeline.write_segment(SegmentHeader(1, "", 1, start, batches[-1].end, "", 0), batches)
    return timeline.segment(1)[1]


async def archive(seed: int, directory: Path, timeline: Timeline) -> dict[int, dict[bytes, object]]:
    """Archive a random log in random batches. Return the last contents that each revision had."""
    log, chance, states = Log(), random.Random(seed), {}
    log.add(b"")
    async with fed(directory, log) as twin:
        member = twin.member
        await twin.feed()
        start = await write_base(timeline, twin)
        author, backlog = Author(seed, log, member), backlog_of(member)
        while log.last < ENTRIES:
            author.write()
            while member.applied_index < log.last:
                await twin.feed(member.applied_index + 1, is_asked=chance.random() < 0.5)
                await twin.rest()
                states[member.store.revision] = contents(member.backend)
            if chance.random() < 0.2 or log.last >= ENTRIES:
                backlog.note(log.last, member.store.revision, 0)
    assert all(batch.has_outcomes_after(0) for batch in write_segment(timeline, start, backlog))
    return states


async def archive_across_a_restart(seed: int, directory: Path, timeline: Timeline) -> None:
    """Archive a random log in one batch, from a member that has restarted in its middle."""
    log = Log()
    log.add(b"")
    async with fed(directory, log) as twin:
        await twin.feed()
        start = await write_base(timeline, twin)
        await write_until(ENTRIES // 2, twin, seed)
    restarted_at = log.last
    async with fed(directory, log, max_learners=9) as twin:
        backlog = backlog_of(twin.member)
        await write_until(ENTRIES, twin, seed + 1)
        backlog.note(log.last, twin.member.store.revision, 0)
    [batch] = write_segment(timeline, start, backlog)
    assert sum(map(is_summary, batch.outcomes_after(0))) == 1
    assert batch.has_outcomes_after(restarted_at)


async def write_until(index: int, twin: FedMember, seed: int) -> None:
    """Apply random entries without waiting for their background work."""
    author = Author(seed, twin.log, twin.member)
    while twin.log.last < index:
        author.write()
        await twin.feed()


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_entries_from_before_a_restart_are_replayed_to_its_summary(tmp_path: Path, seed: int) -> None:
    timeline = Timeline(open_objects(str(tmp_path)), timeline_name(1, 1))
    virtual_time.run(archive_across_a_restart(seed, tmp_path / "member", timeline))
    for wish in Wish(), Wish(2):
        rebuild([Catalog(timeline)], wish, str(tmp_path / "db"), lambda replay: None)


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_keys_leases_users_roles_and_alarms_are_restored_at_every_revision(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "fdatasync", lambda fd: None)
    timeline = Timeline(open_objects(str(tmp_path)), timeline_name(1, 1))
    states = virtual_time.run(archive(seed, tmp_path / "member", timeline))
    for revision, expected in states.items():
        path = str(tmp_path / f"{revision}.db")
        rebuild([Catalog(timeline)], Wish(revision), path, lambda replay: None)
        backend = Backend.open(OsFiles(), path, None, checksums=False, sync=False)
        found = contents(backend)
        backend.discard()
        assert [bucket for bucket in expected if found[bucket] != expected[bucket]] == [], revision
