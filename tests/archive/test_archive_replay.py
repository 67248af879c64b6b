"""A replay gives each entry the result that it had on the member, or fails."""

from __future__ import annotations

import pytest

from pyetcd.archive import layout
from pyetcd.archive.batches import batch_of
from pyetcd.archive.catalog import read_catalogs
from pyetcd.archive.errors import ArchiveError
from pyetcd.archive.objects import open_objects
from pyetcd.archive.replay import Wish, rebuild
from pyetcd.proto.auth_pb2 import Permission, Role
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.storage import schema
from pyetcd.storage.backend import Backend
from pyetcd.storage.files import OsFiles
from tests.archive.made_timelines import Made, put


def grant(key: bytes, end: bytes = b"", right: int = Permission.READ) -> bytes:
    request = {"name": "role", "perm": Permission(permType=right, key=key, range_end=end)}
    return InternalRaftRequest(auth_role_grant_permission=request).SerializeToString()


ROLE = InternalRaftRequest(auth_role_add={"name": "role"}).SerializeToString()
# Go's sort swaps the first two, so that the last grant no longer replaces the first.
GRANTS = [
    grant(b"k", right=Permission.READWRITE),
    grant(b"k", b"l"),
    *(grant(b"%s%d" % (letter, number)) for number in range(6) for letter in (b"a", b"z")),
    grant(b"k"),
]


def archive(made: Made, entries: list[bytes], doubt_ms: int = 0) -> None:
    """Write a segment of entries that make no revision."""
    start = made.end
    made.end = start._replace(entry=start.entry + len(entries), unix_ms=start.unix_ms + 1000)
    header = made.timeline.header(made.number)._replace(number=made.number + 1, start=start, end=made.end)
    made.timeline.write_segment(header, [batch_of(*made.end, entries, doubt_ms)])
    made.number += 1


def restored_rights(place, path: str) -> list[int]:
    rebuild(read_catalogs(place), Wish(), path, lambda replay: None)
    backend = Backend.open(OsFiles(), path, None, checksums=False, sync=False)
    role = Role.FromString(backend.get(schema.AUTH_ROLES, b"role"))
    backend.discard()
    return [each.permType for each in role.keyPermission if each.key == b"k" and not each.range_end]


@pytest.mark.parametrize("doubt_ms", [0, 500])
@pytest.mark.parametrize("formerly_written", [0, 2, len(GRANTS)])
def test_each_grant_is_replayed_as_its_writer_applied_it(tmp_path, monkeypatch, formerly_written, doubt_ms):
    place = open_objects(str(tmp_path))
    made = Made(place)
    with monkeypatch.context() as former_release:
        former_release.setattr(layout, "has_grants", lambda batch: False)
        archive(made, [ROLE, *GRANTS[:formerly_written]], doubt_ms)
    archive(made, [b"", *GRANTS[formerly_written:]], doubt_ms)
    lowered, doubled = [Permission.READ], [Permission.READ, Permission.READWRITE]
    expected = lowered if formerly_written == len(GRANTS) else doubled
    assert sorted(restored_rights(place, str(tmp_path / "db"))) == expected


def test_the_mark_changes_no_time_and_only_grants_get_it(tmp_path):
    made = Made(open_objects(str(tmp_path)))
    made.segment([put(b"key", GRANTS[0])])
    archive(made, GRANTS)
    [without], [marked] = (made.timeline.segment(number)[1] for number in (2, 3))
    assert (without.has_former_order, marked.has_former_order) == (True, False)
    assert marked.doubt_ms == 0


@pytest.mark.parametrize("wish", [Wish(), Wish(2), Wish(2, undoes_removals=True)])
def test_a_write_that_the_member_had_refused_fails_the_replay(tmp_path, wish):
    place = open_objects(str(tmp_path))
    made = Made(place)
    made.segment([put(b"accepted")])
    archive(made, [put(b"refused")])
    with pytest.raises(ArchiveError, match="has revision 3, but the member had 2"):
        rebuild(read_catalogs(place), wish, str(tmp_path / "db"), lambda replay: None)


def test_undoing_a_compaction_lets_no_transaction_through_that_it_had_refused(tmp_path):
    place, path = open_objects(str(tmp_path)), str(tmp_path / "db")
    made = Made(place)
    made.segment([put(b"a"), put(b"b")])
    steps = [{"request_range": {"key": b"a", "revision": 2}}, {"request_put": {"key": b"refused"}}]
    requests = InternalRaftRequest(compaction={"revision": 3}), InternalRaftRequest(txn={"success": steps})
    archive(made, [*(each.SerializeToString() for each in requests), ROLE])
    made.segment([put(b"c")])
    rebuild(read_catalogs(place), Wish(3, undoes_removals=True), path, lambda replay: None)
    backend = Backend.open(OsFiles(), path, None, checksums=False, sync=False)
    records, role = backend.scan(schema.KEY, b""), backend.get(schema.AUTH_ROLES, b"role")
    backend.discard()
    assert len(records) == 2
    assert role is not None
