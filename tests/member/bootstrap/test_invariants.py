"""A start reads the log that the member had, repairs what a crash leaves, and refuses the rest."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd.cli.etcdutl.check import look_at
from pyetcd.raft import Entry
from pyetcd.raft.codec import encode_conf_state
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.bootstrap import metadata
from pyetcd.store.cluster.datadir import DataDir, make_directory
from pyetcd.store.cluster.members import to_json
from pyetcd.store.cluster.membership import CLUSTER, MEMBERS
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.schema import CONF_STATE, CONSISTENT_INDEX, META, TERM, create_buckets
from pyetcd.store.storage.wal import HardState, Wal, WalCorrupt, read_only
from tests.member.driven_members import bare
from tests.member.whole_members import configured
from tests.support.direct_storage import DirectAppender, close_now
from tests.support.member.old_directories import FILES, FORMER, OTHER, OWN, THIRD, ids

VOTERS = OWN, OTHER, THIRD


def entries(first: int, last: int, term: int):
    return lambda wal: wal.save(None, [Entry(term, index, 0, b"") for index in range(first, last + 1)], True)


def change(index: int, term: int):
    return lambda wal: wal.save(None, [Entry(term, index, 1, changes.remove(index, FORMER.id))], True)


def state(term: int, commit: int):
    return lambda wal: wal.save(HardState(term, OTHER.id, commit), (), True)


def marker(index: int, term: int):
    return lambda wal: wal.save_snapshot(index, term, encode_conf_state(ids(VOTERS)))


class Case(NamedTuple):
    """`read` is the last index, the last term and the commit index after a start, or a refusal's words."""

    records: list
    applied: tuple[int, int]
    read: tuple[int, int, int] | str
    is_gos: bool = False


TAIL = [entries(1, 30, 2), state(2, 5)]
OVERWRITTEN = [*TAIL, entries(6, 10, 3), state(3, 10), marker(10, 3)]
RETURNED = [*OVERWRITTEN, entries(31, 32, 4), state(4, 32)]  # an older start went on behind the old tail
FORCED = [*TAIL, entries(6, 7, 2), state(2, 7), marker(7, 2)]
CASES = {
    "a marker within the log": Case([*TAIL, marker(5, 2)], (5, 2), (30, 2, 5)),
    "overwritten up to the marker": Case(OVERWRITTEN, (10, 3), (10, 3, 10)),
    "overwritten, and continued": Case([*OVERWRITTEN, entries(11, 12, 3)], (10, 3), (12, 3, 10)),
    "discarded in the same term": Case(FORCED, (7, 2), (7, 2, 7)),
    "a received snapshot": Case([*TAIL, marker(10, 3), state(3, 10)], (10, 3), (10, 3, 10)),
    "a received snapshot at the tail's end": Case(
        [*TAIL, marker(30, 3), state(3, 30), entries(31, 33, 3)], (30, 3), (33, 3, 30)
    ),
    "a received snapshot that never counted": Case([*TAIL, state(3, 5), marker(10, 3)], (5, 2), (30, 2, 5)),
    "Go's entries behind a snapshot, without the commit index": Case(
        [*TAIL, state(3, 5), marker(10, 3), entries(11, 12, 3)], (10, 3), (12, 3, 10), is_gos=True
    ),
    "Go's own marker behind a leader's": Case(
        [*TAIL, marker(10, 3), state(3, 10), marker(5, 2), entries(11, 12, 3)],
        (10, 3),
        (12, 3, 10),
        is_gos=True,
    ),
    "returned and applied": Case(RETURNED, (32, 4), (32, 4, 32)),
    "returned and partly applied": Case(RETURNED, (20, 2), (32, 4, 32)),
    "returned, with a marker among them": Case([*RETURNED, marker(20, 2)], (20, 2), (32, 4, 32)),
    "returned and committed by a forced start": Case([*FORCED, state(2, 30)], (30, 2), (30, 2, 30)),
    "returned and not applied": Case(RETURNED, (10, 3), "the entries from 11 on had been replaced"),
    "returned in the same term": Case([*FORCED, entries(31, 31, 3)], (7, 2), "from 8 on had been replaced"),
    "a falling term": Case(
        [entries(1, 9, 3), entries(10, 12, 2), state(3, 5)], (5, 3), "falls from 3 to 2 .* from 10 on"
    ),
    "a term that fell long ago": Case(
        [entries(1, 9, 3), entries(10, 12, 2), state(3, 12)], (10, 2), (12, 2, 12)
    ),
    "Go's database beside an older tail": Case(TAIL, (10, 3), (10, 3, 10), is_gos=True),
    "our database beside an older tail": Case(TAIL, (10, 3), "entry 10 in term 2, yet .* in term 3"),
    "another term in a committed place": Case(
        TAIL, (5, 3), "entry 5 in term 2, yet .* in term 3", is_gos=True
    ),
    "a database without a term": Case(TAIL, (10, 0), (30, 2, 10), is_gos=True),
    "a database without a term, ahead of the log": Case(TAIL, (31, 0), "catch up with etcd 3.4", is_gos=True),
    "restored by etcd 3.4": Case(
        [entries(1, 3, 1), state(1, 3), marker(3, 1)], (3, 7), (3, 1, 3), is_gos=True
    ),
    "one change of members": Case([*TAIL, change(31, 2)], (5, 2), (31, 2, 5)),
    "three changes of members": Case([*TAIL, *(change(at, 2) for at in (31, 32, 33))], (5, 2), (33, 2, 32)),
    "entries without their term's hard state": Case([*TAIL, entries(8, 9, 4)], (5, 2), (9, 4, 5)),
}


def write(place: DataDir, case: Case, segment_bytes: int) -> None:
    make_directory(FILES, place.snap)
    backend = Backend.open(FILES, place.database, None)
    create_buckets(backend)
    for member in VOTERS:
        backend.put(MEMBERS, member.hex_id.encode(), to_json(member))
    backend.put(CLUSTER, b"clusterVersion", b"3.7.0")
    backend.put(META, CONF_STATE, json.dumps({"voters": ids(VOTERS).voters}).encode())
    for key, number in zip((CONSISTENT_INDEX, TERM), case.applied, strict=True):
        backend.put(META, key, number.to_bytes(8, "big"))
    close_now(backend)
    if case.is_gos:
        Path(place.database + ".sum").unlink()
    wal = Wal.create(
        FILES, place.wal, metadata(OWN.id, 77), DirectAppender(FILES), segment_bytes=segment_bytes
    )
    for record in case.records:
        record(wal)
        wal.completed()
    wal.close()


@pytest.mark.parametrize("segment_bytes", [1 << 16, 512])
@pytest.mark.parametrize("name", CASES)
def test_a_start_and_check_agree(tmp_path: Path, name: str, segment_bytes: int) -> None:
    case, config = CASES[name], configured(tmp_path)
    place = DataDir(config.data_dir)
    write(place, case, segment_bytes)
    report = look_at(FILES, place, 0)
    if isinstance(case.read, str):
        with pytest.raises(WalCorrupt, match=case.read) as refused:
            bare(config)
        assert not report.is_sound
        assert refused.value.reason in [finding.problem for finding in report.findings]
        return
    assert report.is_sound, report.findings
    for _ in range(2):  # the second start reads what the first has repaired
        member = bare(config)
        node, storage = member.opened.node, member.opened.storage
        assert (node.last_index, storage.term(node.last_index), node.committed_index) == case.read
        assert node.term >= case.read[1]
        member.stop()
        assert read_only(FILES, place.wal, entry=Entry).hard_state.commit == case.read[2]


def test_a_forced_start_keeps_the_committed_writes_behind_returned_entries(tmp_path: Path) -> None:
    config = configured(tmp_path, force_new_cluster=True)
    write(DataDir(config.data_dir), CASES["returned and not applied"], 1 << 16)
    member = bare(config)
    assert [member.opened.storage.term(index) for index in (10, 30, 32)] == [3, 2, 4]
    member.stop()


def test_a_restarted_member_cannot_send_a_new_one_its_log(tmp_path: Path) -> None:
    """Another release may have applied it by other rules. Members that only lag still get their entries."""
    config = configured(tmp_path)
    write(DataDir(config.data_dir), Case(TAIL, (5, 2), ""), 1 << 16)
    member = bare(config)
    assert member.opened.storage.first_index() == 2
    member.stop()


@pytest.mark.parametrize("is_gos", [False, True])
def test_a_defragmenting_start_judges_as_any_other(tmp_path: Path, is_gos: bool) -> None:
    """Only a crash of Go etcd explains a database that is ahead of its log."""
    config = configured(tmp_path, bootstrap_defrag_threshold_megabytes=1)
    place = DataDir(config.data_dir)
    write(place, Case(TAIL, (31, 2), ""), 1 << 16)
    backend = Backend.open(FILES, place.database, None)
    backend.put(META, b"filler", bytes(2 << 20))
    close_now(backend)
    backend = Backend.open(FILES, place.database, None)
    backend.delete(META, b"filler")
    close_now(backend)
    if is_gos:
        Path(place.database + ".sum").unlink()
        bare(config).stop()
    else:
        for _ in range(2):
            with pytest.raises(WalCorrupt, match="the log ends with entry 30"):
                bare(config)
    assert FILES.file_size(place.database) < 2 << 20
