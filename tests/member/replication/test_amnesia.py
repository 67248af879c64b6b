"""A member that has lost acknowledged entries stops taking part. A member that has lost nothing carries
on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyetcd.member.bootstrap.amnesia import CERTAIN_SECONDS, Amnesia
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.member.replication.peers import UNANSWERED_SECONDS
from pyetcd.raft import InvalidMessage, Message, MessageType
from pyetcd.raft.validate import BeyondLog
from pyetcd.store.cluster.datadir import DataDir, Forgotten, make_directory
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.side_files import check_not_barred
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.small_cluster import member
from tests.member.whole_members import configured, opened, serving
from tests.support.member.peers import LOCAL, OTHER, THIRD, World

M = MessageType
TERM, LAST = 5, 50
VOTES = (M.MsgPreVote, M.MsgVote)


class Scene(World):
    """Follows `THIRD` in `TERM`; its log ends at `LAST`."""

    def __init__(self, directory: Path) -> None:
        (directory / "member").mkdir(exist_ok=True)
        super().__init__(str(directory))
        self.node.term = TERM
        self.place = DataDir(str(directory))

    def beat(self, sender: int, *, commit: int, term: int = TERM) -> None:
        """A heartbeat, judged as raft does."""
        self.node.error = BeyondLog(commit, LAST) if term >= self.node.term and commit > LAST else None
        try:
            self.peers.process(Message(M.MsgHeartbeat, to=LOCAL, from_=sender, term=term, commit=commit))
        finally:
            self.node.error = None

    def votes(self) -> bool:
        """Whether it hears of elections, and speaks of its own."""
        heard, said = len(self.node.stepped), len(self.transport.sent)
        for type in VOTES:
            self.peers.process(Message(type, to=LOCAL, from_=OTHER, term=TERM + 1))
            self.peers.send([Message(type, to=OTHER, from_=LOCAL, term=TERM + 1)])
        counts = {len(self.node.stepped) - heard, len(self.transport.sent) - said}
        assert counts in ({0}, {len(VOTES)})
        return counts != {0}

    def is_lost(self) -> bool:
        """Whether it has ended, for good."""
        noted = UnsyncedFiles().exists(self.place.forgotten)
        assert noted == bool(self.failures)
        return noted


@pytest.fixture
def scene(tmp_path: Path) -> Scene:
    return Scene(tmp_path)


def test_a_commit_index_beyond_the_log_stops_the_member_for_good(scene: Scene) -> None:
    assert scene.votes()
    scene.beat(THIRD, commit=LAST + 1)
    assert not scene.votes()
    assert not scene.is_lost()
    scene.now += CERTAIN_SECONDS
    scene.beat(THIRD, commit=LAST + 1)
    assert scene.is_lost()
    (failure,) = scene.failures
    assert f"etcdctl member remove {LOCAL:x}" in str(failure)
    with pytest.raises(Forgotten, match="has acknowledged entry 51"):
        check_not_barred(UnsyncedFiles(), scene.place)


@pytest.mark.parametrize(
    ("lead", "term"), [(0, TERM), (OTHER, TERM + 1)], ids=["no leader yet", "a newer term"]
)
def test_a_leader_that_is_not_known_yet_may_report_lost_entries(scene: Scene, lead: int, term: int) -> None:
    scene.node.lead = lead
    scene.beat(THIRD, commit=LAST + 1, term=term)
    scene.now += CERTAIN_SECONDS
    scene.beat(THIRD, commit=LAST + 1, term=term)
    assert scene.is_lost()


def test_a_commit_index_within_the_log_raises_no_suspicion(scene: Scene) -> None:
    for _ in range(3):
        scene.beat(THIRD, commit=LAST)
        scene.now += CERTAIN_SECONDS
    assert scene.votes()
    assert not scene.is_lost()


def test_only_the_leader_can_report_lost_entries(scene: Scene) -> None:
    for sender in (OTHER, OTHER, OTHER):
        with pytest.raises(InvalidMessage):
            scene.beat(sender, commit=LAST + 1)
        scene.now += CERTAIN_SECONDS
    assert scene.votes()
    assert not scene.is_lost()


def test_a_learner_does_not_lead_whatever_its_term(scene: Scene) -> None:
    scene.cluster.members[OTHER] = member(OTHER, learner=True)
    with pytest.raises(InvalidMessage):
        scene.beat(OTHER, commit=LAST + 1, term=TERM + 1)
    assert scene.votes()


def test_the_present_leader_dismisses_a_claim_from_a_newer_term(scene: Scene) -> None:
    for _ in range(3):
        scene.beat(OTHER, commit=LAST + 1, term=TERM + 1)
        assert not scene.votes()
        scene.now += CERTAIN_SECONDS / 2
        scene.beat(THIRD, commit=LAST)
        assert scene.votes()
        scene.now += CERTAIN_SECONDS / 2
    assert not scene.is_lost()


def test_a_claim_in_the_name_of_the_leader_is_contradicted_by_its_next_heartbeat(scene: Scene) -> None:
    scene.beat(THIRD, commit=LAST + 1)
    scene.beat(THIRD, commit=LAST)
    assert scene.votes()


@pytest.mark.parametrize(("term", "is_lost"), [(TERM, False), (TERM + 1, True)])
def test_a_suspected_loss_survives_a_restart_until_a_leader_decides(
    tmp_path: Path, term: int, is_lost: bool
) -> None:
    Scene(tmp_path).beat(THIRD, commit=LAST + 1)
    scene = Scene(tmp_path)
    assert not scene.votes()
    scene.beat(THIRD, commit=0, term=term)
    assert scene.is_lost() == is_lost
    assert scene.votes() == Scene(tmp_path).votes() == (not is_lost)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("commit", [LAST, LAST + 1])
def test_a_deposed_leader_neither_dismisses_a_suspected_loss_nor_gets_an_answer(
    tmp_path: Path, restarts: bool, commit: int
) -> None:
    scene = Scene(tmp_path)
    scene.node.lead = 0
    scene.beat(OTHER, commit=LAST + 1, term=TERM + 1)
    if restarts:
        scene = Scene(tmp_path)
    heard = len(scene.node.stepped)
    scene.node.lead = THIRD
    scene.beat(THIRD, commit=commit)
    scene.beat(THIRD, commit=LAST)
    assert len(scene.node.stepped) == heard
    assert not scene.votes()


@pytest.mark.parametrize("torn", [b"", b"\0" * 9, b"\xff"])
def test_a_torn_marker_file_counts_as_a_suspected_loss(scene: Scene, tmp_path: Path, torn: bytes) -> None:
    Path(scene.place.doubted).write_bytes(torn)
    assert not Scene(tmp_path).votes()


def test_the_only_voter_needs_a_forced_start_after_a_suspected_loss(tmp_path: Path) -> None:
    async def scenario() -> None:
        config, files = configured(tmp_path), UnsyncedFiles()
        async with serving(config, files):
            (tmp_path / "member" / "doubted").write_text("5 because\n")
        with pytest.raises(CannotOpen, match=r"doubted: because\. .*--force-new-cluster"):
            opened(config, files)
        async with serving(replace(config, force_new_cluster=True), files) as forced:
            assert not forced.peers.suspects_log_loss

    asyncio.run(scenario())


def test_nothing_fills_a_log_that_may_have_lost_entries(scene: Scene) -> None:
    scene.beat(THIRD, commit=LAST + 1)
    heard = len(scene.node.stepped)
    append, snapshot = (Message(type, to=LOCAL, from_=THIRD, term=TERM) for type in (M.MsgApp, M.MsgSnap))
    scene.peers.process(append)
    scene.peers.process(snapshot)  # its transfer has begun before the claim
    assert len(scene.node.stepped) == heard
    with pytest.raises(PeerRefusal, match="cannot take a snapshot yet"):
        scene.peers.receive_snapshot(snapshot)


def test_a_leader_with_a_suspected_loss_still_sends_entries(scene: Scene) -> None:
    scene.node.lead = LOCAL
    scene.beat(OTHER, commit=LAST + 1, term=TERM + 1)
    assert scene.peers.suspects_log_loss
    scene.peers.send([Message(M.MsgApp, to=THIRD, from_=LOCAL, term=TERM)])
    assert len(scene.transport.sent) == 1


@pytest.mark.parametrize("leader", [OTHER, THIRD])
def test_a_leader_of_a_later_term_confirms_the_loss(scene: Scene, leader: int) -> None:
    """Who leads next begins to count anew, and would bring it up to date."""
    scene.beat(THIRD, commit=LAST + 1)
    scene.node.lead, scene.node.term = leader, TERM + 1
    scene.beat(leader, commit=0, term=TERM + 1)
    assert scene.is_lost()


# A log that has only begun


def play(scenario: Callable[[], Coroutine[Any, Any, None]]) -> None:
    virtual_time.run(scenario())


def started(directory: Path, known: dict[str, list[Member] | None]) -> World:
    """A member of a new cluster; what the others answer."""
    make_directory(UnsyncedFiles(), str(directory / "member"))
    (directory / "member" / "unanswered").touch()
    world = World(str(directory))
    world.known |= known
    return world


def served(id: int) -> Member:
    return Member(id, (f"http://m{id}:2380",), False, f"m{id}", (f"http://m{id}:2379",))


def test_a_member_with_a_new_log_takes_no_part_until_a_peer_answers(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = started(tmp_path, {})
        await asyncio.sleep(10)
        assert not world.hears(OTHER)
        world.peers.send([Message(M.MsgPreVote, to=OTHER, from_=LOCAL, term=2)])
        assert world.transport.sent == []
        world.known["http://m2:2380"] = [member(LOCAL), served(OTHER)]
        await asyncio.gather(*world.tasks)
        assert world.hears(OTHER)
        assert world.failures == []

    play(scenario)


def test_the_answer_that_a_member_is_new_is_durable_before_it_takes_part(tmp_path: Path) -> None:
    place, synced = DataDir(str(tmp_path)), []

    class Watched(UnsyncedFiles):
        def fsync_dir(self, path: str) -> None:
            synced.append((path, self.exists(place.unanswered), amnesia.is_unknown))

    make_directory(UnsyncedFiles(), place.member)
    Path(place.unanswered).touch()
    amnesia = Amnesia(
        Watched(), place, LOCAL, has_only_begun=True, is_restored=False, stored_term=0, stored_index=0
    )
    assert amnesia.on_peer_answer(False) is None
    assert synced == [(place.member, False, True)]
    assert not amnesia.is_unknown


def test_a_member_that_reaches_nobody_keeps_saying_why_it_does_not_join(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    def warnings() -> int:
        return capfd.readouterr().err.count("it takes no part in elections")

    async def scenario() -> None:
        world = started(tmp_path, {})
        for expected in (0, 1, 1):
            await asyncio.sleep(1)
            assert warnings() == expected
            world.now += UNANSWERED_SECONDS
        world.known["http://m2:2380"] = [member(LOCAL)]
        await asyncio.gather(*world.tasks)

    play(scenario)


def test_a_new_log_of_a_member_that_has_served_is_refused(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = started(tmp_path, {"http://m2:2380": [], "http://m3:2380": [served(LOCAL)]})
        await asyncio.gather(*world.tasks)
        (failure,) = world.failures
        assert "but its log is new" in str(failure)

    play(scenario)


def test_a_directory_with_a_recorded_loss_opens_only_by_force(tmp_path: Path) -> None:
    config, files = configured(tmp_path), UnsyncedFiles()
    asyncio.run(opened(config, files).discard())
    (tmp_path / "member" / "forgotten").write_text("because\n")
    with pytest.raises(Forgotten, match=r"forgotten: because\. If the other members"):
        opened(config, files)


def test_a_member_that_has_lost_entries_is_not_told_to_delete_the_rest(scene: Scene) -> None:
    scene.beat(THIRD, commit=LAST + 1)
    scene.now += CERTAIN_SECONDS
    scene.beat(THIRD, commit=LAST + 1)
    messages = [str(scene.failures[0])]
    former = (
        "it has lost much. Remove it from the cluster (etcdctl member remove 1), empty d, and add it again"
    )
    for noted in (Path(scene.place.forgotten).read_text(), former, ""):
        Path(scene.place.forgotten).write_text(noted)
        with pytest.raises(Forgotten) as refused:
            check_not_barred(UnsyncedFiles(), scene.place)
        messages.append(str(refused.value))
    for message in messages:
        assert "empty" not in message
        assert message.count("--force-new-cluster") == 1
