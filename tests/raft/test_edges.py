"""The edges of the log cache and of an entry's encoding, and the texts that describe raft's values."""

from __future__ import annotations

import pytest

from pyetcd.proto.splice import field_bytes
from pyetcd.raft import (
    Compacted,
    ConfState,
    Entry,
    InvalidMessage,
    InvariantBroken,
    LocalMessage,
    MemoryStorage,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    SnapshotOutOfDate,
    codec,
)
from pyetcd.raft.types import new_entries
from tests.raft.transcript_texts import describe_ready
from tests.support.raft_server import VOTERS, Lines, Server


@pytest.mark.parametrize("index", [4, 5])
def test_a_snapshot_that_is_not_newer_leaves_the_log_as_it_is(index: int) -> None:
    storage = MemoryStorage()
    storage.apply_snapshot(Snapshot(SnapshotMetadata(5, 1)))
    storage.append([Entry(1, 6, 0, b"")])
    with pytest.raises(SnapshotOutOfDate):
        storage.apply_snapshot(Snapshot(SnapshotMetadata(index, 1)))
    assert storage.last_index() == 6


def test_a_snapshot_is_not_taken_beyond_the_log() -> None:
    storage = MemoryStorage()
    storage.append([Entry(1, 1, 0, b"")])
    with pytest.raises(InvariantBroken, match="out of bound"):
        storage.create_snapshot(2, None, b"")
    assert storage.create_snapshot(1, None, b"").index == 1


def test_a_new_log_counts_only_the_bytes_of_its_entries() -> None:
    storage, entry = MemoryStorage(), Entry(1, 1, 0, b"x")
    assert storage.size_bytes == 0
    storage.append([entry])
    assert storage.first_index_within(entry.size) == 1


def test_the_rest_of_the_log_begins_after_the_index_and_includes_what_is_not_durable() -> None:
    server = Server().lead()
    before = server.node.last_index
    server.node.propose([b"durable"])
    server.settle()
    server.node.propose([b"new"])
    rests = [[entry.data for entry in server.node.entries_after(before + skipped)] for skipped in range(3)]
    assert rests == [[b"durable", b"new"], [b"new"], []]
    with pytest.raises(InvariantBroken, match="invalid slice"):
        server.node.entries_after(before + 3)


def test_entries_that_a_snapshot_has_replaced_are_gone_before_it_is_stable() -> None:
    server = Server(voters=VOTERS)
    server.hear(MessageType.MsgApp, 2, index=1, log_term=1, entries=new_entries(1, 1, [b"old"]))
    server.settle()
    server.hear(MessageType.MsgSnap, 2, snapshot=Snapshot(SnapshotMetadata(5, 1, ConfState(voters=VOTERS))))
    assert server.node.entries_after(5) == []
    for index in (1, 4):
        with pytest.raises(Compacted):
            server.node.entries_after(index)


def test_new_entries_know_their_size_where_its_own_length_grows() -> None:
    for entry in new_entries(1, 1, [bytes(size) for size in (0, 1, 127, 128, 16383, 16384)]):
        assert entry.size == len(codec.entry_head(entry) + entry.data)


@pytest.mark.parametrize("entry", [b"\x22", b"\x10\x80", b"\x10\x01\x18", b"\x10\x01\x18\x80"])
def test_a_message_with_an_entry_that_ends_within_a_number_is_refused(entry: bytes) -> None:
    for term in range(1, 10):  # the field after the entry must not complete the number
        with pytest.raises(InvalidMessage):
            codec.decode_message(b"\x08\x03" + field_bytes(7, entry) + bytes([0x20, term]))


def test_an_entry_may_have_a_term_of_ten_bytes() -> None:
    entry = Entry(1 << 63, 1, 0, b"")
    assert codec.decode_message(
        b"\x08\x03" + field_bytes(7, codec.entry_head(entry) + entry.data)
    ).entries == [entry]


def test_a_local_message_from_a_peer_is_refused_in_etcds_words() -> None:
    with pytest.raises(LocalMessage, match="raft: cannot step raft local message"):
        Server(voters=VOTERS).hear(MessageType.MsgHup, 2)


def test_the_description_of_a_ready_has_its_reads_and_messages() -> None:
    server = Server(voters=VOTERS)
    server.hear(MessageType.MsgHeartbeat, 2)
    server.hear(MessageType.MsgReadIndexResp, 2, index=1, entries=[Entry(0, 0, 0, b"\x07")])
    ready = server.take()
    assert ready is not None
    assert describe_ready(ready).splitlines()[-3:] == [
        "ReadStates [{1 [7]}]",
        "Messages:",
        "1->2 MsgHeartbeatResp Term:1 Log:0/0",
    ]


def test_an_ignored_vote_is_logged_with_the_ticks_that_remain_of_the_lease() -> None:
    log = Lines()
    server = Server(voters=VOTERS, check_quorum=True, logger=log)
    server.hear(MessageType.MsgHeartbeat, 2)
    for _ in range(3):
        server.node.tick()
    server.hear(MessageType.MsgVote, 3, term=2, index=1, log_term=1)
    assert log.lines[-1].endswith("lease is not expired (remaining ticks: 7)")
