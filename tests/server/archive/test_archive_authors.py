"""Who has changed which keys, according to archives whose entries and their effects a model has made up."""

from __future__ import annotations

import json
import time
from pathlib import Path
from random import Random

import pytest

from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.server.archive import history
from pyetcd.server.archive.batches import Moment, batch_of
from pyetcd.server.archive.by_user import traces_of
from pyetcd.server.archive.catalog import Catalog, read_catalogs
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.writes import Authors, write_in
from tests.server.archive.archive_tools import tool
from tests.server.archive.made_timelines import Made, delete, put

KEYS = [b"/a/1", b"/a/2", b"/b/1", b"/b/2"]
LEASES = [7, 8]
Line = tuple[int, str, str, list[bytes], list[bytes]]  # the revision, who, how, the puts and the deletions


class Model:
    """Makes random requests, many of which change nothing. Transactions may write in both branches."""

    def __init__(self, seed: int, has_both_branches: bool, nests: bool = True) -> None:
        self.outcomes: list[int] = []  # as the manual defines them, if nothing nests
        self.lines: list[Line] = []
        self.values: dict[int, bytes] = {}
        self._random = Random(seed)
        self._kinds = ["put", "put", "delete", "delete_range", "txn", "grant", "lease_revoke"]
        self._has_both_branches = has_both_branches
        self._nests = nests
        self._keys: dict[bytes, int] = {}
        self._leases: set[int] = set()

    def entry(self) -> bytes:
        choice, keys = self._random.choice, self._keys
        user, how, key, lease = choice(["ann", "bob"]), choice(self._kinds), choice(KEYS), choice(LEASES)
        request = InternalRaftRequest(header=RequestHeader(ID=1, username=user, auth_revision=2))
        value, written, gone = self._random.randbytes(4), [], []
        branches = 0
        had_lease = lease in self._leases
        if how == "put":
            lease = choice([0, lease])
            request.put.CopyFrom(PutRequest(key=key, value=value, lease=lease))
            written = [key] * (lease in {0, *self._leases})
        elif how == "delete":
            request.delete_range.key = key
            gone = [key] * (key in keys)
        elif how == "delete_range":
            request.delete_range.CopyFrom(DeleteRangeRequest(key=key[:3], range_end=key[:2] + b"0"))
            gone = [each for each in KEYS if each in keys and each[:3] == key[:3]]
        elif how == "txn":
            tested, other, lease = choice(KEYS), choice(KEYS), 0
            absent = [Compare(key=tested, version=0)]
            request.txn.compare.extend(absent)
            request.txn.success.append(RequestOp(request_put=PutRequest(key=key, value=value)))
            written, branches = [key] * (tested not in keys), 2 + (tested not in keys)
            if self._has_both_branches:
                deletion = RequestOp(request_delete_range=DeleteRangeRequest(key=other))
                nested = RequestOp(request_txn=TxnRequest(compare=absent, failure=[deletion]))
                request.txn.failure.append(nested if self._nests else deletion)
                gone = [other] * (tested in keys and other in keys)
        elif how == "grant":
            request.lease_grant.CopyFrom(LeaseGrantRequest(ID=lease, TTL=60))
            self._leases.add(lease)
        else:
            request.lease_revoke.CopyFrom(LeaseRevokeRequest(ID=lease))
            self._leases.discard(lease)
            gone = [each for each in KEYS if keys.get(each) == lease]
        self._keys = {each: held for each, held in keys.items() if each not in gone} | dict.fromkeys(
            written, lease
        )
        is_refused = {"put": not written, "grant": had_lease, "lease_revoke": not had_lease}.get(how)
        changed = len(written + gone)
        self.outcomes.append(1 if is_refused else 2 | bool(changed) << 2 | changed << 4 | branches << 16)
        if written or gone:
            self.lines.append((len(self.lines) + 2, user, how, written, gone))
            self.values[len(self.lines) + 1] = value
        return request.SerializeToString()

    def archive(self, directory: Path, batch_entries_max: int, has_outcomes: bool = False) -> Catalog:
        made = Made(open_objects(str(directory)))
        for _ in range(4):
            batches, end = [], made.end
            for _ in range(30):
                entries = [self.entry() for _ in range(self._random.randint(1, batch_entries_max))]
                end = Moment(end.entry + len(entries), len(self.lines) + 1, end.unix_ms + 100)
                outcomes = self.outcomes[-len(entries) :] if has_outcomes else []
                batches.append(batch_of(*end, entries, outcomes=outcomes))
            made.write(batches, end)
        return Catalog(made.timeline)

    def under(self, prefix: bytes) -> list[Line]:
        narrowed = (
            (*head, *([key for key in keys if key.startswith(prefix)] for keys in (written, gone)))
            for *head, written, gone in self.lines
        )
        return [line for line in narrowed if line[3] or line[4]]


def no_progress(done: int, total: int) -> None:
    pass


def listed(catalog: Catalog, prefix: bytes) -> list[Line]:
    found = []
    history.History(catalog, prefix, 0, found.append, no_progress).run()
    return [(each.moment.revision, *each.author, each.put, each.deleted) for each in found]


@pytest.mark.parametrize("seed", range(6))
def test_the_log_has_each_change_with_its_author(tmp_path: Path, seed: int) -> None:
    model = Model(seed, has_both_branches=seed % 2 == 0)
    catalog = model.archive(tmp_path, batch_entries_max=1 + seed // 2)
    for prefix in b"", b"/a/", b"/b/2":
        assert listed(catalog, prefix) == model.under(prefix)


def test_one_key_needs_no_replay_while_the_batches_are_clear(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    model = Model(0, has_both_branches=False)
    catalog = model.archive(tmp_path, batch_entries_max=1)
    monkeypatch.delattr(history, "changes_made")
    assert listed(catalog, b"/a/1") == model.under(b"/a/1")


def test_with_outcomes_failed_writes_and_two_branches_leave_no_doubt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    model = Model(0, has_both_branches=True, nests=False)
    catalog = model.archive(tmp_path, batch_entries_max=8, has_outcomes=True)
    assert listed(catalog, b"") == model.lines  # the replay agrees with the model's outcomes
    monkeypatch.delattr(history, "changes_made")
    assert listed(catalog, b"/a/") == model.under(b"/a/")
    authors = Authors(catalog)
    for revision, user, how, written, gone in model.lines:
        found = authors.of(revision, (written + gone)[0], model.values[revision] if written else None)
        assert found[0] == (user, how)


@pytest.mark.parametrize(("batch_entries_max", "known_share"), [(1, 1.0), (8, 0.7)])
def test_a_lookup_names_the_author_or_nobody(
    tmp_path: Path, batch_entries_max: int, known_share: float
) -> None:
    model = Model(1, has_both_branches=True)
    authors = Authors(model.archive(tmp_path, batch_entries_max))
    known = []
    for revision, user, how, written, gone in model.lines:
        for key in written + gone:
            found = authors.of(revision, key, model.values[revision] if written else None)
            assert found is None or found[0] == (user, how)
            known.append(found is not None)
            assert authors.of(revision, key, b"a value of another timeline") is None
    assert sum(known) >= known_share * len(known)
    assert authors.of(len(model.lines) + 2, KEYS[0], None) is None


def test_the_leaders_removal_of_a_lock_key_is_not_roots() -> None:
    removal = TxnRequest(success=[RequestOp(request_delete_range=DeleteRangeRequest(key=b"lock/1"))])
    for revision, author in (2**63 - 1, ("", "lock_abandoned")), (5, ("root", "txn")):
        header = RequestHeader(ID=1, username="root", auth_revision=revision)
        assert write_in(InternalRaftRequest(header=header, txn=removal).SerializeToString()).author == author


def test_a_deletion_that_the_store_settles_later_is_listed_whole(tmp_path: Path) -> None:
    made, keys = Made(open_objects(str(tmp_path))), [b"/%04d" % number for number in range(1500)]
    made.segment(list(map(put, keys)))
    made.segment([delete(b"/", b"0")])
    assert listed(Catalog(made.timeline), b"/")[-1] == (1502, "", "delete_range", [], keys)


def test_a_change_that_was_archived_late_is_not_dated_as_if_it_were_new(tmp_path: Path) -> None:
    made = Made(open_objects(str(tmp_path)), unix=0)
    made.segment([put(b"k")], seconds=60, doubt_ms=250)
    made.segment([put(b"k")], seconds=3600, doubt_ms=3_540_000)
    log = "etcdctl", "archive", "log", f"--from={tmp_path}", f"--timeline={made.name}"
    assert tool(*log, "k").splitlines()[:2] == [
        "1970-01-01T00:01:00.000Z  revision 2  put k",
        "1970-01-01T01:01:00.000Z  (or as early as 1970-01-01T00:02:00.000Z)  revision 3  put k",
    ]
    replayed = map(json.loads, tool(*log, "-w", "json").splitlines()[:2])
    assert [each.get("earliest_time") for each in replayed] == [None, "1970-01-01T00:02:00.000Z"]


def test_an_archive_of_the_first_release_has_its_users() -> None:
    [catalog] = read_catalogs(open_objects(str(Path(__file__).parent / "format1" / "plain")))
    assert listed(catalog, b"/app/colour") == [
        (2, "", "put", [b"/app/colour"], []),
        (5, "root", "put", [b"/app/colour"], []),
        (6, "root", "delete_range", [], [b"/app/colour"]),
    ]


def test_one_users_changes_are_not_sought_across_a_gap_or_beyond_the_end(tmp_path: Path) -> None:
    made = Made(open_objects(str(tmp_path)))
    for key in KEYS:
        made.segment([put(key)])
    assert list(traces_of("", Catalog(made.timeline), b"/", range(4, 6), no_progress).touched) == KEYS[2:]
    with pytest.raises(ArchiveError, match="outside the archive's window"):
        traces_of("", Catalog(made.timeline), b"/", range(4, 7), no_progress)
    with pytest.raises(ArchiveError, match="has all changes only after revision 1 "):
        traces_of("", Catalog(made.timeline), b"/", range(1, 6), no_progress)
    (tmp_path / made.timeline.segment_name(3)).unlink()
    with pytest.raises(ArchiveError, match="outside the archive's window"):
        traces_of("", Catalog(made.timeline), b"/", range(2, 6), no_progress)


def test_verify_fails_for_an_archive_that_is_too_old_and_says_so_in_json(tmp_path: Path) -> None:
    Made(open_objects(str(tmp_path)), unix=time.time() - 7200).segment([put(b"key")])
    verify = "etcdutl", "archive", "verify", tmp_path
    report = json.loads(tool(*verify, "--max-age=1d", "--restore", "-w", "json"))
    [timeline] = report["timelines"]
    assert (report["sound"], timeline["rebuilt"]["revision"], timeline["age_seconds"] > 7000) == (
        True,
        2,
        True,
    )
    line, error = tool(*verify, "--max-age=1h", "-w", "json", code=1).splitlines()
    assert "is older than --max-age: it ends with revision 2 at" in error
    assert (json.loads(line)["sound"], f"Error: {json.loads(line)['error']}") == (False, error)
    assert "must be positive" in tool(*verify, "--max-age=0", code=128)


def test_the_expiry_of_a_users_own_version_is_not_anothers_change(tmp_path: Path) -> None:
    def entry(user: str, **request: object) -> bytes:
        return InternalRaftRequest(header={"username": user}, **request).SerializeToString()

    made = Made(open_objects(str(tmp_path)))
    entries = [
        entry("ann", lease_grant={"ID": 7, "TTL": 60}),
        put(b"own", b"precious"),
        entry("ann", put={"key": b"own", "lease": 7}),
        entry("ann", put={"key": b"taken", "lease": 7}),
        entry("bob", put={"key": b"taken", "lease": 7}),
        entry("root", lease_revoke={"ID": 7}),
    ]
    end = Moment(made.end.entry + len(entries), 6, made.end.unix_ms + 100)
    made.write([batch_of(*end, entries)], end)
    touched = traces_of("ann", Catalog(made.timeline), b"", range(3, 7), no_progress).touched
    assert (touched[b"own"].other, touched[b"taken"].other) == (None, ("", "lease_end"))


def test_no_key_or_user_can_pass_for_the_logs_own_words_or_steer_the_terminal(tmp_path: Path) -> None:
    made, user = Made(open_objects(str(tmp_path))), "a  put b\x9b\u202e"
    request = InternalRaftRequest(header={"username": user}, put={"key": b'k", delete 500 keys'})
    made.segment([request.SerializeToString()])
    log = "etcdctl", "archive", "log", f"--from={tmp_path}", f"--timeline={made.name}"
    assert r'by "a  put b\xc2\x9b\xe2\x80\xae"  put "k\x22, delete 500 keys"' + "\n" in tool(*log)
    line = tool(*log, "-w", "json").splitlines()[0]
    assert (line.isascii(), json.loads(line)["user"]) == (True, user)
