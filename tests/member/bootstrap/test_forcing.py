"""`--force-new-cluster`: one member goes on alone. `tests/clusters/test_forcing_one.py` compares with Go."""

from __future__ import annotations

import asyncio
import random
import shutil
from pathlib import Path

import pytest

from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.bootstrap.forcing import DEFAULT_PEER_URLS, committed, entries_for_one
from pyetcd.member.bootstrap.roster import Roster, change_in
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.raft import Entry, EntryType, HardState
from pyetcd.raft.codec import conf_change_of
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.bootstrap import Beginning, NewCluster
from pyetcd.store.cluster.datadir import Forgotten, note
from pyetcd.store.cluster.members import Member
from pyetcd.store.storage import wal
from pyetcd.store.storage.bolt import database
from pyetcd.store.storage.files import OsFiles
from tests.member.driven_members import BareMember, bare, elect, settle
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import serving
from tests.support.member.opening import CLUSTER, NAMES, URLS, config, stop, trio
from tests.support.power_loss import Image, place
from tests.support.recording_files import RecordingFiles


def forced(directory: Path, name: str = "a", **settings: object) -> BareMember:
    return bare(config(directory, name, force_new_cluster=True, **settings))


def ids(member: BareMember) -> list[int]:
    return [each.id for each in member.opened.cluster.list()]


def replay(directory: Path, name: str = "a") -> wal.Replay[Entry]:
    return wal.read_only(OsFiles(), str(directory / name / "member" / "wal"), entry=Entry)


def written(directory: Path, count: int = 3) -> list[BareMember]:
    members = trio(directory)
    leader = elect(members)
    for number in range(count):
        leader.opened.node.propose([b"%d" % number])
        settle(members)
    leader.opened.node.tick()
    settle(members)
    return members


def test_a_member_goes_on_alone(tmp_path: Path) -> None:
    members = written(tmp_path)
    before = members[0].opened.position.index
    cluster_id, member_id = members[0].opened.cluster_id, members[0].opened.member_id
    stop(members)
    alone = forced(tmp_path)
    assert alone.opened.peers == []
    settle([alone])
    assert ids(alone) == [member_id]
    assert alone.opened.cluster_id == cluster_id
    assert len(alone.opened.cluster.removed) == 2
    assert alone.opened.position.index == before + 2
    assert alone.opened.cluster.list()[0].name == "a"
    elect([alone])
    alone.opened.node.propose([b"alone"])
    settle([alone])
    assert alone.applied == [b"alone"]
    alone.stop()
    again = bare(config(tmp_path, "a"))
    assert elect([again]) is again
    again.stop()


@pytest.mark.parametrize("keep", [True, False], ids=["with its database", "by its log alone"])
def test_a_member_may_be_forced_twice(tmp_path: Path, keep: bool) -> None:
    members = written(tmp_path)
    stop(members)
    for _ in range(2):
        alone = forced(tmp_path)
        settle([alone])
        assert ids(alone) == [members[0].opened.member_id]
        last = alone.opened.position.index
        alone.stop(keep=keep)
        assert replay(tmp_path).last_index == last
        assert replay(tmp_path).hard_state.commit == last


def test_what_is_not_committed_is_dropped(tmp_path: Path) -> None:
    members = written(tmp_path)
    for _ in range(3):
        members[0].opened.node.propose([b"nobody hears of it"])
        settle(members[:1])
    commit = members[0].opened.node.committed_index
    stop(members)
    assert replay(tmp_path).last_index == commit + 3
    alone = forced(tmp_path)
    settle([alone])
    assert alone.opened.position.index == commit + 2
    alone.stop()
    found = replay(tmp_path)
    assert found.last_index == commit + 2
    assert [entry.type for entry in found.entries[-2:]] == [EntryType.EntryConfChange] * 2
    assert not any(b"nobody" in entry.data for entry in found.entries)


def test_what_the_database_has_applied_is_committed(tmp_path: Path) -> None:
    """A commit index that moved alone is not synced, so after a crash the log may know less than the
    database."""
    members = written(tmp_path)
    index, term = members[0].opened.position.index, members[0].opened.position.term
    members[0].opened.wal.save(HardState(term, 0, index - 2), [], True)
    stop(members)
    assert replay(tmp_path).hard_state.commit < index
    alone = forced(tmp_path)
    settle([alone])
    assert alone.opened.position.index == index + 2
    alone.stop()


def test_a_forced_start_continues_from_a_database_that_is_ahead_of_the_log(tmp_path: Path) -> None:
    members = written(tmp_path)
    members[0].opened.position.index += 5
    ahead = members[0].opened.position.index
    stop(members)
    for _ in range(2):
        alone = forced(tmp_path)
        settle([alone])
        assert ids(alone) == [members[0].opened.member_id]
        assert alone.opened.position.index == ahead + 2
        alone.stop()
    alone = bare(config(tmp_path, "a"))
    elect([alone])
    alone.opened.node.propose([b"next"])
    settle([alone])
    assert alone.applied == [b"next"]
    alone.stop()


def with_learner(directory: Path) -> tuple[list[BareMember], BareMember]:
    """Three members, and a fourth that learns."""
    members = written(directory)
    leader = next(member for member in members if member.opened.node.is_leader)
    id = 0xD
    data = changes.add(1, Member(id, ("http://127.0.0.1:2390",), is_learner=True))
    change = conf_change_of(Entry(0, 0, EntryType.EntryConfChange, data))
    leader.opened.node.propose_conf_change(change)
    settle(members)
    beginning = Beginning(NewCluster(leader.opened.cluster_id, ()), id, is_new=False)
    learner = bare(config(directory, "d", initial_cluster_state="existing"), beginning)
    everyone = [*members, learner]
    for _ in range(5):
        leader.opened.node.tick()
        settle(everyone)
    assert learner.opened.cluster.is_local_learner
    return everyone, learner


def test_a_learner_is_promoted_first(tmp_path: Path) -> None:
    everyone, _ = with_learner(tmp_path)
    stop(everyone)
    for _ in range(2):
        alone = forced(tmp_path, "d")
        settle([alone])
        (only,) = alone.opened.cluster.list()
        assert (only.id, only.is_learner) == (0xD, False)
        elect([alone])
        alone.stop()


def test_learners_are_removed_too(tmp_path: Path) -> None:
    everyone, _ = with_learner(tmp_path)
    stop(everyone)
    alone = forced(tmp_path)
    settle([alone])
    assert ids(alone) == [everyone[0].opened.member_id]
    assert 0xD in alone.opened.cluster.removed
    alone.stop()


def test_a_member_that_was_removed_stays_so(tmp_path: Path) -> None:
    members = written(tmp_path)
    leader = next(member for member in members if member.opened.node.is_leader)
    gone = next(member for member in members if member is not leader)
    data = changes.remove(1, gone.opened.member_id)
    leader.opened.node.propose_conf_change(conf_change_of(Entry(0, 0, EntryType.EntryConfChange, data)))
    settle(members)
    leader.opened.node.tick()
    settle(members)
    assert gone.opened.member_id in gone.opened.cluster.removed
    name = NAMES[members.index(gone)]
    stop(members)
    with pytest.raises(CannotOpen, match="was removed from its cluster"):
        forced(tmp_path, name)


def test_a_new_member_is_not_forced(tmp_path: Path) -> None:
    member = forced(tmp_path, initial_cluster=CLUSTER)
    assert len(member.opened.peers) == 2
    member.stop()


class Interrupted(BaseException):
    """The process ends here."""


class EndsInTheLog(UnsyncedFiles):
    """The power goes with the first write to the log, when so many sectors of it are on the disk."""

    def __init__(self, sectors: int) -> None:
        self._sectors = sectors
        self._fds: set[int] = set()

    def open(self, path: str, **how: bool) -> int:
        fd = super().open(path, **how)
        if path.endswith(".wal"):
            self._fds.add(fd)
        return fd

    def pwrite(self, fd: int, data: bytes, offset: int) -> None:
        if fd in self._fds:
            end = (offset // 512 + self._sectors) * 512 if self._sectors else offset
            super().pwrite(fd, data[: end - offset], offset)
            raise Interrupted
        super().pwrite(fd, data, offset)


@pytest.mark.parametrize("ahead", [0, 5], ids=["", "with a database ahead of the log"])
@pytest.mark.parametrize("count", [3, 4, 5, 6, 7, 8, 9, 10])
@pytest.mark.parametrize("sectors", [0, 1, 9])
def test_a_forced_start_cut_short_is_made_again(tmp_path: Path, sectors: int, count: int, ahead: int) -> None:
    members = written(tmp_path, count)  # so that what is appended lies here and there in its sectors
    members[0].opened.position.index += ahead
    stop(members)
    (tmp_path / "a" / "member" / "snap" / "db.sum").unlink()  # as Go etcd leaves it, which may be ahead
    place = config(tmp_path, "a", force_new_cluster=True)
    with pytest.raises(Interrupted):
        bare(place, files=EndsInTheLog(sectors))
    for name in ("forced", "as before"):  # without the locks of this process
        shutil.copytree(tmp_path / "a", tmp_path / name / "a")
    alone = forced(tmp_path / "forced")
    settle([alone])
    assert ids(alone) == [members[0].opened.member_id]
    alone.stop()
    bare(config(tmp_path / "forced", "a")).stop()
    if ahead:  # a log that ends too soon begins anew first, so nothing has been forced yet
        as_before = bare(config(tmp_path / "as before", "a"))
        settle([as_before])
        assert len(ids(as_before)) == 3
        as_before.stop()
    else:
        with pytest.raises(Forgotten, match="--force-new-cluster was interrupted"):
            bare(config(tmp_path / "as before", "a"))


# Marker files


def test_a_member_that_has_lost_entries_starts_as_usual_once_it_was_forced(tmp_path: Path) -> None:
    stop(written(tmp_path))
    (tmp_path / "a" / "member" / "forgotten").write_text("because\n")
    forced(tmp_path).stop()
    again = bare(config(tmp_path, "a"))
    assert elect([again]) is again
    again.stop()


def test_a_forced_member_waits_for_no_answer(tmp_path: Path) -> None:
    founder = bare(config(tmp_path, "a"))
    settle([founder])
    founder.stop()
    (tmp_path / "a" / "member" / "unanswered").touch()
    for is_forced in (False, True, False):
        started = bare(config(tmp_path, "a", force_new_cluster=is_forced))
        waits = started.opened.amnesia.is_unknown
        started.stop()
        assert waits == (tmp_path / "a" / "member" / "unanswered").exists()
        assert not (waits and is_forced)
    assert not waits


@pytest.mark.parametrize("has_log", [True, False], ids=["a log without a hard state", "no log"])
def test_the_flag_does_not_let_a_member_rejoin_that_it_cannot_force(tmp_path: Path, has_log: bool) -> None:
    bare(config(tmp_path, "a")).stop(keep=False)
    if not has_log:
        shutil.rmtree(tmp_path / "a" / "member" / "wal")
        shutil.rmtree(tmp_path / "a" / "member" / "snap")
    (tmp_path / "a" / "member" / "forgotten").write_text("because\n")
    with pytest.raises(Forgotten):
        forced(tmp_path)


def test_a_power_cut_in_a_forced_start_never_lets_it_rejoin_or_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(database, "GROW_BYTES", 64 << 10)  # each power cut copies the file
    (root := tmp_path / "live").mkdir()
    files = RecordingFiles(root)
    founder = bare(config(root, "a"), files=files)
    settle([founder])
    founder.stop()
    for path in ((where := founder.opened.data_dir).unanswered, where.forgotten):
        note(files, path, "because")
    began = len(files.operations)
    bare(config(root, "a", force_new_cluster=True), files=files).stop(keep=False)
    image, chance, ends = Image(), random.Random(1), set()
    for number, operation in enumerate(files.operations):
        image.advance(operation)
        for attempt in range(3 if number >= began else 0):
            after = tmp_path / f"{number}-{attempt}"
            place(after, image.lose_power(chance, "some"))
            try:
                started = bare(config(after, "a"))
                ends.add("started")
            except Forgotten:
                started = forced(after)
                ends.add("forced again")
            assert not started.opened.amnesia.is_unknown
            settle([started])
            assert ids(started) == [founder.opened.member_id]
            started.stop()
    assert ends == {"started", "forced again"}


def test_a_snapshot_that_was_half_received_is_not_installed_later(tmp_path: Path) -> None:
    members = written(tmp_path)
    index, term = members[0].opened.position.index + 5, members[0].opened.position.term
    members[0].opened.wal.save_snapshot(index, term, b"\x08\x01")  # the hard state would have been next
    Path(members[0].opened.data_dir.received_database(index)).write_bytes(b"of the former leader")
    stop(members)
    alone = forced(tmp_path)
    elect([alone])
    alone.opened.node.propose([b"alone"] * 10)
    settle([alone])
    alone.stop(keep=False)
    again = bare(config(tmp_path, "a"))
    settle([again])
    assert again.applied == [b"alone"] * 10
    again.stop()


# What is kept


def test_the_only_voter_keeps_what_it_may_have_acknowledged(tmp_path: Path) -> None:
    stop(written(tmp_path))
    alone = forced(tmp_path)
    elect([alone])
    node = alone.opened.node
    commit = node.committed_index
    node.propose([b"acknowledged"])
    settle([alone])
    alone.opened.wal.save(HardState(node.term, 0, commit), [], True)  # the newer commit index was held back
    alone.stop(keep=False)
    alone = forced(tmp_path)
    settle([alone])
    assert alone.applied == [b"acknowledged"]
    alone.stop()


def refused_changes(own: int, other: int) -> dict[str, list[bytes]]:
    learner = Member(7, ("http://h:7",), is_learner=True)
    return {
        "a member that was removed": [
            changes.remove(1, other),
            changes.add(1, Member(other, ("http://h:1",))),
        ],
        "a URL that is taken": [changes.add(1, Member(7, (URLS["b"],)))],
        "a learner too many": [changes.add(1, learner), changes.add(1, Member(8, ("http://h:8",), True))],
        "itself as a learner": [changes.add(1, Member(own, ("http://h:1",), is_learner=True))],
    }


@pytest.mark.parametrize("case", refused_changes(1, 2))
def test_changes_that_will_be_refused_do_not_count(tmp_path: Path, case: str) -> None:
    members = written(tmp_path)
    own, other = (member.opened.member_id for member in members[:2])
    append_committed(members[0], refused_changes(own, other)[case])
    stop(members)
    assert asyncio.run(members_when_forced(tmp_path)) == [own]
    changed = [ConfChange.FromString(each.data) for each in replay(tmp_path).entries if each.type]
    appended = [(change.type, change.node_id) for change in changed[3:] if not change.id]
    removed = {member.opened.member_id for member in members[1:]}
    removed ^= {"a member that was removed": {other}, "a learner too many": {7}}.get(case, set())
    assert appended == [(changes.REMOVE, id) for id in sorted(removed)]


def test_a_removal_that_will_be_refused_does_not_keep_it_from_being_forced(tmp_path: Path) -> None:
    members = written(tmp_path)
    own = members[0].opened.member_id
    append_committed(members[0], [changes.remove(1, member.opened.member_id) for member in members[::-1]])
    stop(members)
    assert asyncio.run(members_when_forced(tmp_path)) == [own]  # the last voter cannot be removed


def test_a_joining_member_goes_on_alone_though_another_has_the_default_url(tmp_path: Path) -> None:
    beginning = Beginning(NewCluster(1, ()), 0xA, is_new=False)
    joining = bare(config(tmp_path, "a", initial_cluster_state="existing"), beginning)
    append_committed(joining, [changes.bootstrap(Member(0xB, DEFAULT_PEER_URLS))])
    joining.stop()
    assert asyncio.run(members_when_forced(tmp_path)) == [0xA]


def append_committed(member: BareMember, data: list[bytes]) -> None:
    """Leave these changes in its log, committed but not applied."""
    last, term = member.opened.node.last_index, max(member.opened.node.term, 1)
    entries = [
        Entry(term, index, EntryType.EntryConfChange, each) for index, each in enumerate(data, last + 1)
    ]
    member.opened.wal.save(HardState(term, 0, last + len(data)), entries, True)


async def members_when_forced(directory: Path) -> list[int]:
    async with serving(config(directory, "a", force_new_cluster=True), UnsyncedFiles()) as member:
        assert member.consensus.node.config.conf_state().voters == tuple(member.cluster.members)
        assert all(each.peer_urls for each in member.cluster.list())
        return list(member.cluster.members)


# Which entries


def entry(index: int, data: bytes) -> Entry:
    return Entry(1, index, EntryType.EntryConfChange, data)


def described(entries: list[Entry]) -> list[tuple[int, int, bytes]]:
    found = [ConfChange.FromString(each.data) for each in entries]
    return [(change.type, change.node_id, change.context) for change in found]


def test_others_are_removed_in_order() -> None:
    members = [Member(30), Member(10), Member(20)]
    found = entries_for_one(Roster(members, ()), 20, 5, 7)
    assert described(found) == [(changes.REMOVE, 10, b""), (changes.REMOVE, 30, b"")]
    assert [(each.term, each.index, each.type) for each in found] == [(5, 8, 1), (5, 9, 1)]


def test_unapplied_membership_changes_count() -> None:
    unapplied = [
        entry(1, changes.add(1, Member(2))),
        entry(2, changes.add(1, Member(3, is_learner=True))),
        entry(3, changes.add(1, Member(4))),
        entry(4, changes.remove(1, 4)),
        entry(5, changes.update(1, 2, ["http://x:1"])),
        entry(6, b"\xff"),
        Entry(1, 7, EntryType.EntryNormal, b"\x08\x01"),
    ]
    roster = Roster([Member(1)], ())
    for each in unapplied:
        roster.take(change_in(each), 1)
    found = described(entries_for_one(roster, 1, 1, 7))
    assert [(kind, id) for kind, id, _ in found] == [(changes.REMOVE, 2), (changes.REMOVE, 3)]


def test_a_member_that_is_not_there_is_added_first() -> None:
    added, removed = described(entries_for_one(Roster([Member(2)], ()), 1, 1, 7))
    assert added == (changes.ADD, 1, b'{"id":1,"peerURLs":["http://localhost:2380"]}')
    assert removed == (changes.REMOVE, 2, b"")


def test_a_promoted_learner_is_not_promoted_again() -> None:
    roster = Roster([Member(1, is_learner=True)], ())
    (only,) = described(entries_for_one(roster, 1, 1, 1))
    assert only == (changes.ADD, 1, b'{"id":1,"peerURLs":null,"isPromote":true}')
    roster.take(change_in(entry(1, changes.promote(1, 1))), 1)
    assert entries_for_one(roster, 1, 1, 1) == []


def test_entries_up_to_the_commit_index_are_kept() -> None:
    entries = [Entry(1, index, 0, b"") for index in (5, 6, 7)]
    assert committed(entries, 6) == entries[:2]
    assert committed(entries, 7) == entries
    assert committed(entries, 4) == []
