"""A database rebuilt from the archive equals the member's at every revision of a random log.

`TWINS_SEED` and `TWINS_ROUNDS` choose the logs, as in `test_twins`.
"""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest

from pyetcd.server.archive.backlog import Backlog
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.catalog import Catalog
from pyetcd.server.archive.layout import Base, SegmentHeader, Timeline, part_names, timeline_name
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.replay import Wish, rebuild
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.member import virtual_time
from tests.member.driven_members import Log, fed
from tests.member.random_log import Author

SEED = int(os.environ.get("TWINS_SEED", "1"))
ROUNDS = int(os.environ.get("TWINS_ROUNDS", "1"))
ENTRIES = 150
BUCKETS = set(schema.ALL_BUCKETS) - {schema.META, schema.MEMBERS, schema.MEMBERS_REMOVED}


def contents(backend: Backend) -> dict[bytes, object]:
    rows = {bucket: backend.scan(bucket, b"") for bucket in BUCKETS}
    return {**rows, schema.META: backend.get(schema.META, schema.SCHEDULED_COMPACT)}


async def archive(seed: int, directory: Path, timeline: Timeline) -> dict[int, dict[bytes, object]]:
    """Archive a random log in random batches. Return the last contents that each revision had."""
    log, chance, states = Log(), random.Random(seed), {}
    log.add(b"")
    async with fed(directory, log) as twin:
        member, config = twin.member, twin.member.config
        await twin.feed()
        start, (_, database) = Moment(log.last, 1, 0), await twin.snapshot()
        settings = config.heartbeat_interval_ms, config.election_timeout_ms, False
        base = Base(timeline.base_name(0, 1, 0), "", 0, start, len(database), *settings)
        timeline.prepare_part(*part_names(base), database)()
        timeline.write_base(base)
        author, backlog = Author(seed, log, member), Backlog(member._opened.storage, 1 << 30)
        while log.last < ENTRIES:
            author.write()
            while member.applied_index < log.last:
                await twin.feed(member.applied_index + 1)
                await twin.rest()
                states[member.store.revision] = contents(member.backend)
            if chance.random() < 0.2 or log.last >= ENTRIES:
                backlog.note(log.last, member.store.revision, 0)
    backlog.record()
    batches = backlog.next_segment(start)
    timeline.write_segment(SegmentHeader(1, "", 1, start, batches[-1].end, "", 0), batches)
    return states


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
