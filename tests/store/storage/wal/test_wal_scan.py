"""The shortcut for ordinary entries reads a segment as the general decoder does."""

import random

import pytest

from pyetcd.proto import raft_pb2
from pyetcd.store.storage.wal import LogEntry
from pyetcd.store.storage.wal.frames import ENTRY, Encoder
from pyetcd.store.storage.wal.scan import Contents, read_segment
from pyetcd.store.storage.wal.segments import Segment
from tests.store.storage.wal_disk import MemoryFiles


def read(entries: list[LogEntry], spell_out_type: bool) -> Contents[LogEntry]:
    """An entry that spells out its type, as older etcds do, never takes the shortcut."""
    encoder = Encoder()
    content = encoder.mark()
    for each in entries:
        kind = each.type if each.type or spell_out_type else None
        body = raft_pb2.Entry(Type=kind, Term=each.term, Index=each.index, Data=each.data or None)
        content += encoder.record(ENTRY, body.SerializeToString())
    files = MemoryFiles()
    files.mkdir("/wal")
    fd = files.open("/wal/segment", create=True)
    files.pwrite(fd, content + bytes(64), 0)
    return read_segment(files, Segment("/wal/segment", 0, 0), fd, LogEntry)


@pytest.mark.parametrize("first", [1, 2**14 - 50, 2**21 - 50, 2**40])
def test_entries_are_the_same_with_and_without_the_shortcut(first: int) -> None:
    chance, term, index, entries = random.Random(first), 120, first, []
    for _ in range(400):
        if chance.random() < 0.05:  # a new leader may overwrite the end
            term, index = term + 1, max(index - chance.randrange(3), 1)
        size = chance.choice(
            (chance.randrange(3), chance.randrange(110, 135), chance.randrange(16370, 16390))
        )
        kind = chance.choice((0, 0, 0, 0, 1, 2)) if size else 0
        entries.append(LogEntry(term, index, kind, chance.randbytes(size)))
        index += 1
    usual, general = read(entries, False), read(entries, True)
    assert usual.entries == general.entries == entries
    assert (usual.runs, usual.stop.damage) == (general.runs, "")
