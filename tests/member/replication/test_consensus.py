"""The member's log on a real disk: nothing is applied before it is durable, everything once and in order."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.member.replication import consensus
from pyetcd.member.replication.consensus import APPLY_SECONDS, WAITING_BYTES_MAX
from pyetcd.raft import (
    ConfChange,
    ConfChangeType,
    Entry,
    Message,
    MessageType,
    ProposalDropped,
)
from pyetcd.raft.codec import encode_conf_change
from pyetcd.store.storage.files import OsFiles
from tests.support.log_lines import warnings
from tests.support.member.consensus import DEADLINE_SECONDS, MEMBER, SoleVoter
from tests.support.waiting import until


class SlowFiles(OsFiles):
    """While `is_slow`, each sync but the log thread's counts in `begun`, and waits for one of `ends`."""

    def __init__(self) -> None:
        self.is_slow = False
        self.begun = 0
        self.ends = threading.Semaphore(0)

    def _wait(self) -> None:
        if self.is_slow:
            self.begun += 1
            self.ends.acquire(timeout=DEADLINE_SECONDS)

    def fsync(self, fd: int) -> None:
        self._wait()

    def fsync_dir(self, path: str) -> None:
        self._wait()


def test_proposals_are_applied_once_each_and_in_order(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    expected = [b"%d" % number for number in range(1000)]
    for start in range(0, 1000, 50):
        for data in expected[start : start + 50]:
            member.consensus.propose(data)
        member.consensus.flush()
    member.until(lambda: len(member.applied) == 1000)
    assert member.applied == expected
    member.close()


def test_proposals_wait_while_the_database_is_full(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.is_full = True
    for number in range(10):
        member.consensus.propose(b"%d" % number)
        member.consensus.flush()
    assert member.consensus.waiting_bytes == 10
    member.consensus.withdraw({b"3", b"4"})
    assert member.consensus.waiting_bytes == 8
    for _ in range(5):
        member.consensus.tick()
    assert member.applied == []
    member.is_full = False
    member.consensus.flush()
    assert member.consensus.waiting_bytes == 0
    member.until(lambda: len(member.applied) == 8)
    assert member.applied == [b"0", b"1", b"2", b"5", b"6", b"7", b"8", b"9"]
    member.close()


def test_nothing_is_applied_before_the_log_thread_says_it_is_durable(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.until(lambda: member.consensus.applied_index == member.consensus.node.last_index)
    done = member.wal.completed()
    with member.appender.saying(lambda: done):
        member.consensus.propose(b"one")
        member.consensus.flush()
        member.consensus.flush()
        assert member.applied == []
    member.until(lambda: member.applied == [b"one"])
    member.close()


def test_a_restart_applies_the_same_log_again(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    for number in range(100):
        member.consensus.propose(b"%d" % number)
    member.consensus.flush()
    member.until(lambda: len(member.applied) == 100)
    before = member.applied
    member.close()
    again = SoleVoter(tmp_path)
    again.lead()
    again.until(lambda: len(again.applied) == 100)
    assert again.applied == before
    again.close()


def test_entries_from_before_a_restart_count_as_unapplied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(consensus, "UNAPPLIED_BYTES_MAX", 50_000)
    member = SoleVoter(tmp_path)
    member.lead()
    for data in (b"slow", bytes(60_000), b"last"):
        member.consensus.propose(data)
        member.until(lambda data=data: data in member.applied)
    member.close()
    again = SoleVoter(tmp_path, busy_on=b"slow")
    again.until(lambda: again.applied == [b"slow"])
    assert again.consensus.node._has_full_log
    again.consensus.resume()
    again.until(lambda: b"last" in again.applied)
    assert not again.consensus.node._has_full_log
    again.close()


def test_a_snapshot_marker_is_reported_when_it_is_durable_and_after_a_failure_never(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.until(lambda: member.consensus.applied_index == member.consensus.node.last_index)
    index, term, told = member.consensus.applied_index, member.consensus.node.term, []
    done = member.wal.completed()
    with member.appender.saying(lambda: done):
        member.consensus.save_snapshot(index, term, b"\x08\x01", lambda: told.append("first"))
        member.consensus.flush()
        assert told == []
    member.until(lambda: told == ["first"])

    def full() -> int:
        raise OSError(28, "No space left on device")

    with member.appender.saying(full):
        member.consensus.save_snapshot(index, term, b"\x08\x01", lambda: told.append("second"))
        member.consensus.flush()
        assert [failure.errno for failure in member.failures if isinstance(failure, OSError)] == [28]
    member.consensus.flush()
    member.consensus.save_snapshot(index, term, b"\x08\x01", lambda: told.append("third"))
    assert told == ["first"]
    member.close()


def test_an_entry_that_needs_more_turns_holds_back_those_behind_it(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path, busy_on=b"long")
    member.lead()
    for data in (b"before", b"long", b"after"):
        member.consensus.propose(data)
    member.consensus.flush()
    member.until(lambda: b"long" in member.applied)
    member.consensus.tick()
    assert member.applied == [b"before", b"long"]
    member.consensus.resume()
    member.until(lambda: member.applied == [b"before", b"long", b"after"])
    member.close()


def test_a_long_backlog_is_applied_over_several_turns(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    expected = [b"%d" % number for number in range(1000)]
    for data in expected:
        member.consensus.propose(data)
    member.apply_seconds = APPLY_SECONDS / 100
    member.consensus.flush()
    member.until(lambda: bool(member.applied))
    applied = 0
    while member.loop.next:
        assert applied < len(member.applied) < applied + 110
        assert member.consensus.node.applied_index == member.consensus.applied_index
        applied = len(member.applied)
        member.consensus.flush()
        assert len(member.applied) == applied, "the rest waits for its turn"
        member.loop.turn()
    assert member.applied == expected
    member.close()


def test_a_log_that_raft_hands_out_in_parts_is_replayed_without_waiting_for_ticks(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    for number in range(100):
        member.consensus.propose(b"%d" % number)
    member.consensus.flush()
    member.until(lambda: len(member.applied) == 100)
    member.consensus.propose(b"with it the log notes that the others are committed")
    member.consensus.flush()
    member.until(lambda: len(member.applied) == 101)
    member.close()
    again = SoleVoter(tmp_path, applying_bytes=50)
    again.consensus.flush()
    while again.loop.next:
        again.loop.turn()
    assert again.applied[:100] == member.applied[:100]
    again.close()


def test_a_failed_write_ends_it_and_what_was_not_durable_is_never_applied(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.until(lambda: member.consensus.applied_index == member.consensus.node.last_index)

    def full(self: object = None) -> int:
        raise OSError(28, "No space left on device")

    with member.appender.saying(full):
        member.consensus.propose(b"lost")
        member.consensus.flush()
        member.until(lambda: bool(member.failures))
    member.consensus.flush()
    member.consensus.flush()
    assert member.applied == []
    assert [failure.errno for failure in member.failures if isinstance(failure, OSError)] == [28]
    member.close()


def test_each_sync_of_a_new_segment_ends_the_stall(tmp_path: Path) -> None:
    files = SlowFiles()
    with ThreadPoolExecutor(1) as executor:
        member = SoleVoter(tmp_path, files=files, executor=executor, segment_bytes=4096)
        member.lead()
        executor.submit(setattr, files, "is_slow", True).result()  # once the next segment's file is ready
        consensus = member.consensus
        consensus.propose(bytes(4096))
        member.until(lambda: len(member.applied) == 1)
        consensus.propose(b"behind the cut")
        member.until(lambda: files.begun == 1 and member.stall.ticks > 3)
        files.ends.release()
        until(lambda: files.begun == 2)
        consensus.tick()
        assert member.stall.ticks == 0
        assert len(member.applied) == 1
        files.is_slow = False
        files.ends.release()
        member.until(lambda: len(member.applied) == 2)
        member.close()


def forwarded(*datas: bytes) -> Message:
    return Message(MessageType.MsgProp, to=MEMBER, from_=2, entries=[Entry(0, 0, 0, data) for data in datas])


def test_what_followers_forward_goes_out_with_the_next_batch_and_holds_nothing_up(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    consensus, node = member.consensus, member.consensus.node
    member.until(lambda: consensus.applied_index == node.last_index)
    done = member.wal.completed()
    with member.appender.saying(lambda: done):
        for number in range(5):  # with members that forward all the time
            before = node.last_index
            consensus.propose(b"own %d" % number)
            consensus.forward(forwarded(b"theirs %d" % number))
            consensus.flush()
            assert node.last_index == before + 2
            assert len(consensus._appending) == 1
            consensus.forward(forwarded(b"b%d" % number, b"c%d" % number))
            consensus.propose(b"next %d" % number)
            consensus.flush()
            assert node.last_index == before + 2
            done = consensus._appending[-1].sequence
            consensus.flush()
            assert node.last_index == before + 5
            done = consensus._appending[-1].sequence
            consensus.flush()
    assert member.applied[:5] == [b"own 0", b"theirs 0", b"b0", b"c0", b"next 0"]
    assert len(member.applied) == 25
    assert not member.dropped
    member.close()


def test_no_more_is_taken_from_followers_than_may_wait(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    member = SoleVoter(tmp_path)
    consensus = member.consensus
    with pytest.raises(ProposalDropped):
        consensus.forward(forwarded(b"nobody leads"))
    member.lead()
    member.is_full = True
    large = bytes(1 << 20)
    for _ in range(WAITING_BYTES_MAX // len(large)):
        consensus.forward(forwarded(large))
        consensus.flush()
    with pytest.raises(ProposalDropped):
        consensus.forward(forwarded(b"one more"))
    assert consensus.waiting_bytes == WAITING_BYTES_MAX
    [line] = warnings(
        capfd, "dropped internal Raft message since receiving buffer is full (overloaded network)"
    )
    assert (line["message-type"], line["from"]) == ("MsgProp", f"{forwarded(b'').from_:x}")
    consensus.forward(
        Message(MessageType.MsgProp, to=MEMBER, from_=99, entries=[Entry(0, 0, 0, b"another's")])
    )
    member.is_full = False
    member.until(lambda: consensus.waiting_bytes == 0)
    assert member.applied[0] == b"another's"
    consensus.forward(forwarded(b"room again"))
    member.until(lambda: member.applied[-1:] == [b"room again"])
    member.close()


def test_changes_of_members_that_followers_forward_do_not_wait(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.is_full = True
    before = member.consensus.node.last_index
    change = Entry(0, 0, *encode_conf_change(ConfChange(ConfChangeType.ConfChangeAddLearnerNode, 7)))
    member.consensus.forward(Message(MessageType.MsgProp, to=MEMBER, from_=2, entries=[change]))
    assert member.consensus.node.last_index == before + 1
    assert member.consensus.waiting_bytes == 0
    member.close()


def test_proposals_wait_while_leadership_is_moving(tmp_path: Path) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.until(lambda: member.consensus.applied_index == member.consensus.node.last_index)
    member.consensus.node._raft.transferee = 2
    member.consensus.propose(b"meanwhile")
    member.consensus.flush()
    assert member.dropped == []
    member.until(lambda: member.applied == [b"meanwhile"])  # raft gives it up after an election timeout
    assert member.dropped == []
    member.close()


@pytest.mark.parametrize("leads", [True, False])
def test_a_log_that_contradicts_itself_ends_it(tmp_path: Path, leads: bool) -> None:
    member = SoleVoter(tmp_path)
    member.lead()
    member.until(lambda: member.consensus.applied_index == member.consensus.node.last_index)
    if not leads:
        member.close()
        member = SoleVoter(tmp_path)
    member.log.is_broken = True
    if leads:
        member.consensus.propose(b"never")
    for _ in range(30):  # a follower reads it at the latest when it wants to be elected
        member.consensus.tick()
    assert [str(failure) for failure in member.failures] == ["cannot be"]
    member.consensus.propose(b"never")
    member.consensus.tick()
    assert member.applied == []
    member.close()
