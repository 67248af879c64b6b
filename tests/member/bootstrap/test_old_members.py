"""Whatever an earlier etcd left in the database, a member starts with the true members or not at all.

The directories are written here as 3.4, 3.5 and 3.6 left them. `tests/clusters/test_members_of_3_5.py` uses
the real 3.5.1.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyetcd.cli.etcdutl.check import look_at
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.proto.splice import field_bytes
from pyetcd.raft import ConfState, Entry, EntryType
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.datadir import DataDir, DataDirError
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.schema import CONF_STATE, META
from tests.member.driven_members import bare
from tests.member.whole_members import configured, put, serving
from tests.support.member.old_directories import FILES, FORMER, OTHER, OWN, THIRD, ids, write
from tests.support.member.opening import everything

LEARNER, SECOND_LEARNER = (member._replace(is_learner=True) for member in (OTHER, THIRD))
PROMOTION = (changes.add(1, LEARNER), changes.promote(2, OTHER.id))


def members(directory: Path) -> Sequence[Member]:
    """Open the directory twice, and return the members on which raft and the stored database agree."""
    for _ in range(2):
        started = bare(configured(directory))
        found = started.opened.cluster.list()
        assert started.opened.node.config.conf_state() == ids(found)
        started.stop()
        backend = Backend.open(FILES, started.opened.data_dir.database, None)
        cluster, state = Membership(backend, 0, 0), json.loads(backend.get(META, CONF_STATE) or b"{}")
        cluster.read()
        backend.discard()
        assert cluster.list() == found
        assert not cluster.removed & cluster.members.keys()
        assert ConfState(tuple(state["voters"]), tuple(state.get("learners", ()))) == ids(found)
    return found


def checked(directory: Path, level: str) -> list[str]:
    findings = look_at(FILES, DataDir(str(directory)), 1).findings
    return [each.problem for each in findings if each.level == level]


def is_refused(directory: Path, why: str) -> bool:
    before = everything(directory)
    with pytest.raises(DataDirError, match=f"{why}.*(restore|Restore)"):
        bare(configured(directory))
    return everything(directory) == before and len(checked(directory, "damage")) == 1


def lose_snap_file(directory: Path) -> None:
    (path,) = directory.glob("member/snap/*.snap")
    path.unlink()


@pytest.mark.parametrize("where", ["snapshot", "log"])
def test_a_promotion_that_was_not_stored_counts(tmp_path: Path, where: str) -> None:
    v2, log = ([OWN, OTHER], ()) if where == "snapshot" else ([OWN], PROMOTION)
    write(tmp_path, "3.5", bucket=[OWN, LEARNER], v2=v2, log=log, stored=[OWN, OTHER])
    assert checked(tmp_path, "warning") == ["an older etcd has left it wrong: 2 is a voter"]
    assert members(tmp_path) == [OWN, OTHER]
    assert checked(tmp_path, "warning") == checked(tmp_path, "damage") == []


def test_two_unstored_promotions_do_not_exceed_the_learner_limit(tmp_path: Path) -> None:
    write(tmp_path, "3.5", bucket=[OWN, LEARNER, SECOND_LEARNER], v2=[OWN, OTHER, THIRD])
    assert members(tmp_path) == [OWN, OTHER, THIRD]


def test_a_promotion_that_is_not_applied_yet_does_not_count(tmp_path: Path) -> None:
    write(tmp_path, "3.5", bucket=[OWN, LEARNER], v2=[OWN], log=PROMOTION, applied=1)
    assert members(tmp_path) == [OWN, LEARNER]


def test_new_urls_and_names_that_were_not_stored_count(tmp_path: Path) -> None:
    told = b'{"name":"other","clientURLs":["http://m2:2379"]}'
    request = field_bytes(2, b"PUT") + field_bytes(3, b"/0/members/2/attributes") + field_bytes(4, told)
    log = [changes.update(1, OTHER.id, ["http://new:1"]), Entry(0, 0, EntryType.EntryNormal, request)]
    write(tmp_path, "3.5", bucket=[OWN, OTHER], v2=[OWN, OTHER], log=log)
    assert members(tmp_path) == [
        OWN,
        Member(OTHER.id, ("http://new:1",), False, "other", ("http://m2:2379",)),
    ]


@pytest.mark.parametrize("got_in", [True, False])
def test_the_former_learner_limit_is_inferred_from_the_bucket(tmp_path: Path, got_in: bool) -> None:
    log = [changes.add(1, LEARNER), changes.add(2, SECOND_LEARNER), changes.promote(3, OTHER.id)]
    second = [SECOND_LEARNER] * got_in
    write(tmp_path, "3.5", bucket=[OWN, LEARNER, *second], v2=[OWN], log=log)
    assert members(tmp_path) == [OWN, OTHER, *second]


def test_a_bucket_ahead_of_the_consistent_index_is_taken_back(tmp_path: Path) -> None:
    write(tmp_path, "3.4", bucket=[OWN, OTHER], v2=[OWN], log=PROMOTION, applied=0)
    assert members(tmp_path) == [OWN]


@pytest.mark.parametrize(
    ("bucket", "removed", "term"),
    [([OWN, FORMER], [], 2), ([FORMER], [], 1), ([OWN, FORMER], [OWN], 2)],
    ids=["started since", "never started", "under an ID that the former cluster removed"],
)
def test_a_member_that_3_4_restored_serves_alone(
    tmp_path: Path, bucket: list[Member], removed: list[Member], term: int
) -> None:
    async def serve() -> None:
        async with serving(configured(tmp_path), FILES) as member:
            await asyncio.wait_for(member.publish(), 20)
            await put(member, b"k", b"v")

    write(tmp_path, "3.4", bucket=bucket, v2=[OWN], removed=removed, term=term)
    assert checked(tmp_path, "damage") == []
    assert members(tmp_path) == [OWN]
    asyncio.run(serve())


def test_the_database_of_another_cluster_is_not_made_to_fit(tmp_path: Path) -> None:
    write(tmp_path, "3.5", bucket=[FORMER], v2=[OWN])
    with pytest.raises(CannotOpen, match=r"does not belong to the log .* Put back"):
        bare(configured(tmp_path))


@pytest.mark.parametrize("log", [(), PROMOTION], ids=["by the marker", "by confState"])
def test_without_the_snap_file_a_bucket_that_raft_confirms_will_do(tmp_path: Path, log: list[bytes]) -> None:
    v2, stored = ([OWN], [OWN, OTHER]) if log else ([OWN, OTHER], [FORMER])
    write(tmp_path, "3.5", bucket=[OWN, OTHER], v2=v2, log=log, stored=stored)
    lose_snap_file(tmp_path)
    assert members(tmp_path) == [OWN, OTHER]


@pytest.mark.parametrize("version", ["3.4", "3.5"])
def test_without_the_snap_file_any_other_bucket_is_refused(tmp_path: Path, version: str) -> None:
    stored = [OWN, OTHER] if version == "3.5" else None
    write(tmp_path, version, bucket=[OWN, LEARNER], v2=[OWN, LEARNER], log=PROMOTION[1:], stored=stored)
    lose_snap_file(tmp_path)
    assert is_refused(tmp_path, r"\.snap is missing or unreadable")


def test_a_log_that_lacks_applied_entries_is_believed_only_if_raft_confirms_it(tmp_path: Path) -> None:
    for name, bucket, v2, stored in (
        ("nothing changed", [OWN, LEARNER], [OWN, OTHER], [OWN, OTHER]),
        ("one was added", [OWN, OTHER], [OWN], [OWN, OTHER]),
        ("nobody knows", [OWN, LEARNER], [OWN], [OWN, OTHER]),
    ):
        write(tmp_path / name, "3.5", bucket=bucket, v2=v2, stored=stored, applied=3)
    assert members(tmp_path / "nothing changed") == members(tmp_path / "one was added") == [OWN, OTHER]
    assert is_refused(tmp_path / "nobody knows", "the log ends before entry 13")


@pytest.mark.parametrize("version", ["3.5", "3.6"])
@pytest.mark.parametrize("other", [FORMER, LEARNER], ids=["a former member", "a lost promotion"])
def test_members_that_3_6_lists_against_its_raft_are_refused(
    tmp_path: Path, version: str, other: Member
) -> None:
    true = [OWN, OTHER] if other is LEARNER else [OWN]
    write(tmp_path, version, bucket=[OWN, other], v2=[OWN, other], in_raft=true, stored=true)
    assert is_refused(tmp_path, r"lists the voters \[1.*but raft had the voters \[1")


@pytest.mark.parametrize("version", ["3.5", "3.6"])
def test_the_members_are_accepted_once_3_6_has_removed_the_former_one(tmp_path: Path, version: str) -> None:
    log = [changes.remove(1, FORMER.id)]
    write(tmp_path, version, bucket=[OWN], v2=[OWN, FORMER], in_raft=[OWN], log=log, stored=[OWN])
    assert members(tmp_path) == [OWN]


def test_from_3_7_on_the_bucket_decides_as_on_the_other_members(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    write(tmp_path, "3.7", bucket=[OWN, LEARNER], v2=[OWN, OTHER], stored=[OWN, OTHER])
    assert checked(tmp_path, "warning") == ["the former voter 2 is a learner"]
    assert members(tmp_path) == [OWN, LEARNER]
    assert "a former voter is a learner" in capfd.readouterr().err


@pytest.mark.parametrize("version", ["3.5", "3.6", "3.7"])
def test_the_conf_state_of_the_cluster_before_a_restore_is_replaced(tmp_path: Path, version: str) -> None:
    write(tmp_path, version, bucket=[OWN], v2=[OWN], stored=[FORMER], term=1)
    assert checked(tmp_path, "damage") == checked(tmp_path, "warning") == []
    assert members(tmp_path) == [OWN]


def test_the_database_of_an_old_leader_is_corrected_from_its_message(tmp_path: Path) -> None:
    from pyetcd.member.bootstrap.old_members import settle_received

    write(tmp_path, "3.5", bucket=[OWN, LEARNER, FORMER], v2=[OWN])
    path = DataDir(str(tmp_path)).database
    received = Backend.open(FILES, path, None)
    settle_received(received, membership_json([OWN, OTHER], [THIRD.id], None))
    received.discard()
    received = Backend.open(FILES, path, None)
    (cluster := Membership(received, 0, 0)).read()
    assert (cluster.list(), cluster.removed) == ([OWN, OTHER], {THIRD.id})
    assert received.get(META, CONF_STATE) == b'{"voters":[1,2],"auto_leave":false}'
    received.discard()
