"""A replay gives each entry the result that it had on the member, or fails."""

from __future__ import annotations

import struct
from collections.abc import Sequence

import pytest

from pyetcd._native import crc32c
from pyetcd.proto.auth_pb2 import Permission, Role
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.server.archive import layout
from pyetcd.server.archive.batches import batch_of
from pyetcd.server.archive.catalog import read_catalogs
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.history import History
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.replay import Wish, read_range, rebuild
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.server.archive.made_timelines import Made, delete, put


def grant(key: bytes, end: bytes = b"", right: int = Permission.READ) -> bytes:
    request = {"name": "role", "perm": Permission(permType=right, key=key, range_end=end)}
    return InternalRaftRequest(auth_role_grant_permission=request).SerializeToString()


def role(name: bytes) -> bytes:
    return InternalRaftRequest(auth_role_add={"name": name}).SerializeToString()


ROLE = role(b"role")
DELETE_ROLE = InternalRaftRequest(auth_role_delete={"role": "role"}).SerializeToString()
# Go's sort swaps the first two, so that the last grant no longer replaces the first.
GRANTS = [
    grant(b"k", right=Permission.READWRITE),
    grant(b"k", b"l"),
    *(grant(b"%s%d" % (letter, number)) for number in range(6) for letter in (b"a", b"z")),
    grant(b"k"),
]


def archive(
    made: Made, entries: list[bytes], doubt_ms: int = 0, revisions: int = 0, outcomes: Sequence[int] = ()
) -> None:
    """Write a segment of one batch, whose entries have made so many `revisions` on the member."""
    start = made.end
    made.end = start._replace(
        entry=start.entry + len(entries), revision=start.revision + revisions, unix_ms=start.unix_ms + 1000
    )
    header = made.timeline.header(made.number)._replace(number=made.number + 1, start=start, end=made.end)
    made.timeline.write_segment(header, [batch_of(*made.end, entries, doubt_ms, outcomes)])
    made.number += 1


def restored_rights(objects, path: str) -> list[int]:
    rebuild(read_catalogs(objects), Wish(), path, lambda replay: None)
    backend = Backend.open(OsFiles(), path, None, checksums=False, sync=False)
    role = Role.FromString(backend.get(schema.AUTH_ROLES, b"role"))
    backend.discard()
    return [each.permType for each in role.keyPermission if each.key == b"k" and not each.range_end]


@pytest.mark.parametrize("doubt_ms", [0, 500])
@pytest.mark.parametrize("formerly_written", [0, 2, len(GRANTS)])
def test_each_grant_is_replayed_as_its_writer_applied_it(tmp_path, monkeypatch, formerly_written, doubt_ms):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    with monkeypatch.context() as former_release:
        former_release.setattr(layout, "has_grants", lambda batch: False)
        archive(made, [ROLE, *GRANTS[:formerly_written]], doubt_ms)
    archive(made, [b"", *GRANTS[formerly_written:]], doubt_ms)
    lowered, doubled = [Permission.READ], [Permission.READ, Permission.READWRITE]
    expected = lowered if formerly_written == len(GRANTS) else doubled
    assert sorted(restored_rights(objects, str(tmp_path / "db"))) == expected


def test_the_mark_changes_no_time_and_only_grants_get_it(tmp_path):
    made = Made(open_objects(str(tmp_path)))
    made.segment([put(b"key", GRANTS[0])])
    archive(made, GRANTS)
    [without], [marked] = (made.timeline.segment(number)[1] for number in (2, 3))
    assert (without.has_former_order, marked.has_former_order) == (True, False)
    assert marked.doubt_ms == 0


@pytest.mark.parametrize("wish", [Wish(), Wish(2)])
def test_a_write_that_the_member_had_refused_fails_the_replay(tmp_path, wish):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    made.segment([put(b"accepted")])
    archive(made, [put(b"refused")])
    with pytest.raises(ArchiveError, match="has revision 3, but the member had 2"):
        rebuild(read_catalogs(objects), wish, str(tmp_path / "db"), lambda replay: None)


def record_hash(made: Made, revision: int) -> None:
    """Give the last segment a hash that no replay gets."""
    header, batches = made.timeline.segment(made.number)
    made.timeline.store.delete(made.timeline.segment_name(made.number))
    made.timeline.write_segment(header._replace(hash=(1, -1, revision)), batches)


@pytest.mark.parametrize("wish", [Wish(), Wish(2), Wish(unix_ms=1_010_000)])
def test_the_hash_in_an_empty_segment_after_the_target_is_compared(tmp_path, wish):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    made.segment([put(b"key")])
    made.segment()
    record_hash(made, 2)
    made.segment()
    with pytest.raises(ArchiveError, match="at revision 2 the rebuilt database has the hash"):
        rebuild(read_catalogs(objects), wish, str(tmp_path / "db"), lambda replay: None)


def test_a_hash_beyond_the_target_does_not_hide_an_earlier_one(tmp_path):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    made.segment([put(b"key")])
    record_hash(made, 2)
    made.segment([put(b"key")] * 4)
    record_hash(made, 6)
    with pytest.raises(ArchiveError, match="at revision 2 the rebuilt database has the hash"):
        rebuild(read_catalogs(objects), Wish(3), str(tmp_path / "db"), lambda replay: None)


def compaction(revision: int) -> bytes:
    return InternalRaftRequest(compaction={"revision": revision}).SerializeToString()


def put_after_reading(key: bytes, revision: int) -> bytes:
    steps = [{"request_range": {"key": b"a", "revision": revision}}, {"request_put": {"key": key}}]
    return InternalRaftRequest(txn={"success": steps}).SerializeToString()


@pytest.mark.parametrize("shares_batch_with_a_write", [False, True])
def test_a_revision_has_all_that_happened_before_the_next_one(tmp_path, shares_batch_with_a_write):
    objects, path = open_objects(str(tmp_path)), str(tmp_path / "db")
    made = Made(objects)
    made.segment([put(b"a"), put(b"b")])
    entries = [ROLE, DELETE_ROLE, compaction(3), put_after_reading(b"refused", 2), role(b"last")]
    if shares_batch_with_a_write:
        archive(made, [*entries, put(b"c"), role(b"too late"), compaction(4), put(b"d")], revisions=2)
    else:
        archive(made, entries)
        made.segment([put(b"c")])
    rebuild(read_catalogs(objects), Wish(3), path, lambda replay: None)
    backend = Backend.open(OsFiles(), path, None, checksums=False, sync=False)
    records, roles = backend.scan(schema.KEY, b""), backend.scan(schema.AUTH_ROLES, b"")
    scheduled = backend.get(schema.META, schema.SCHEDULED_COMPACT)
    backend.discard()
    assert (len(records), [name for name, _ in roles], scheduled) == (2, [b"last"], schema.revision_key(3))
    assert (
        len(read_range(str(tmp_path), b"a", b"z", 3, key_file="", timeline="", advance=lambda *_: None)) == 2
    )


@pytest.mark.parametrize("later_writes", [1, 2, 5])
def test_a_refused_write_does_not_take_the_place_of_another_in_its_batch(tmp_path, later_writes):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    made.segment([put(b"a")])
    archive(made, [put(b"refused"), *[put(b"applied")] * later_writes], revisions=later_writes)
    cause = f"has revision {3 + later_writes}, but the member had {2 + later_writes}"
    with pytest.raises(ArchiveError, match=cause):
        rebuild(read_catalogs(objects), Wish(3), str(tmp_path / "db"), lambda _: None)


# Outcomes as the manual's format has them. Archives hold these numbers, so they must never change.
UNKNOWN, REFUSED, APPLIED, ONE_KEY, TWO_KEYS, AUTH = 0, 1, 2, 0x16, 0x26, 0xA
THEN, ELSE, THEN_THEN, THEN_ELSE = (bits << 16 for bits in (0b11, 0b10, 0b111, 0b110))


def request(**fields: object) -> bytes:
    return InternalRaftRequest(**fields).SerializeToString()


PUT_A = [{"request_put": {"key": b"a"}}]
EITHER = {"compare": [{"key": b"a", "target": "VERSION", "version": 7}], "success": PUT_A, "failure": PUT_A}
GUARDED = {"compare": [{"key": b"a", "target": "MOD", "mod_revision": 2}], "success": PUT_A}
# An entry after the puts of "a" and "b", its outcome, another outcome, and the error for that.
DIFFERENCES = [
    (request(txn=EITHER), ONE_KEY | ELSE, ONE_KEY | THEN, "takes another branch"),
    (request(txn={"success": [{"request_txn": EITHER}]}), ONE_KEY | THEN_ELSE, ONE_KEY | THEN_THEN, "takes"),
    (request(txn=GUARDED), ONE_KEY | THEN, ONE_KEY | ELSE, "takes another branch"),
    (delete(b"a", b"z"), TWO_KEYS, ONE_KEY, "changes another number of keys"),
    (ROLE, AUTH, REFUSED, "is applied, but the member refused it"),
    (ROLE, AUTH, APPLIED, "has another effect on users"),
    (request(lease_grant={"ID": 1, "TTL": 60}), APPLIED, REFUSED, "is applied"),
    (request(lease_revoke={"ID": 1}), REFUSED, APPLIED, "is refused, but the member applied it"),
    (b"\xff", REFUSED, APPLIED, "is refused"),
]


@pytest.mark.parametrize(("entry", "right", "other", "error"), DIFFERENCES)
def test_an_entry_with_another_outcome_is_named_and_stops_only_the_moments_after_it(
    tmp_path, entry, right, other, error
):
    path, made_revisions = str(tmp_path / "db"), bool(right & 4)
    catalogs = {}
    for outcome in right, other:
        objects = open_objects(str(tmp_path / str(outcome)), may_create=True)
        made = Made(objects)
        entries, outcomes = [put(b"a"), put(b"b"), entry, put(b"c")], [ONE_KEY, ONE_KEY, outcome, ONE_KEY]
        archive(made, entries, revisions=3 + made_revisions, outcomes=outcomes)
        catalogs[outcome] = read_catalogs(objects)
    named = f"entry {made.end.entry - 1}, after revision 3, {error}"
    for wish in Wish(), Wish(3 + made_revisions):
        rebuild(catalogs[right], wish, path, lambda replay: None)
        with pytest.raises(ArchiveError, match=named):
            rebuild(catalogs[other], wish, path, lambda replay: None)
    with pytest.raises(ArchiveError, match=named):
        History(catalogs[other][0], b"", 0, lambda changes: None, lambda done, total: None).run()
    before = 2 + made_revisions
    assert rebuild(catalogs[other], Wish(before), path, lambda replay: replay.reached.revision) == before


@pytest.mark.parametrize("auth_revision", [1, 2])
def test_the_summary_of_a_restart_is_compared_also_for_an_earlier_target(tmp_path, auth_revision):
    objects = open_objects(str(tmp_path))
    made = Made(objects)
    summary = crc32c(struct.pack("<4Q", 2, 0, auth_revision, False)) | 3
    archive(made, [ROLE, put(b"a"), put(b"b")], revisions=2, outcomes=[UNKNOWN, UNKNOWN, summary])
    restore = read_catalogs(objects), Wish(1), str(tmp_path / "db"), lambda replay: replay.reached.revision
    if auth_revision == 2:
        assert rebuild(*restore) == 1
    else:
        with pytest.raises(
            ArchiveError, match=f"entry {made.end.entry}, .* leaves other keys, leases or users"
        ):
            rebuild(*restore)
