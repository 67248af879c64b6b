"""An entry is found again by its place, which index and term alone would not tell."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal import HardState, LogEntry, Wal, WalCorrupt
from pyetcd.store.storage.wal.places import read_piece
from tests.support.direct_storage import DirectAppender, open_wal

FILES = OsFiles()


def entries(first: int, last: int, data: bytes, term: int = 2) -> list[LogEntry]:
    return [LogEntry(term, index, 0, data) for index in range(first, last + 1)]


def created(directory: Path, segment_bytes: int = 1 << 16) -> Wal:
    return Wal.create(FILES, str(directory), b"meta", DirectAppender(FILES), segment_bytes=segment_bytes)


def reopened(wal: Wal, directory: Path) -> Wal:
    wal.close()
    return open_wal(FILES, str(directory), DirectAppender(FILES), entry=LogEntry)[0]


def read_from(wal: Wal, index: int) -> list[LogEntry]:
    found: list[LogEntry] = []
    while (piece := wal.places.find(index + len(found))) is not None:
        found += read_piece(FILES, piece, piece.last_index, LogEntry)
    return found


@pytest.mark.parametrize("segment_bytes", [512, 1 << 16])
def test_a_forced_start_reuses_indexes_and_their_term(tmp_path: Path, segment_bytes: int) -> None:
    wal = created(tmp_path, segment_bytes)
    wal.save(HardState(2, 0, 4), entries(1, 9, b"old" * 30), True)
    wal = reopened(wal, tmp_path)
    wal.save_now(HardState(2, 0, 6), entries(5, 6, b"forced"))
    expected = entries(1, 4, b"old" * 30) + entries(5, 6, b"forced")
    assert read_from(wal, 1) == expected
    wal = reopened(wal, tmp_path)
    assert read_from(wal, 1) == expected
    wal.close()


def test_a_start_knows_no_place_before_its_marker(tmp_path: Path) -> None:
    """Another release may have applied those entries."""
    wal = created(tmp_path)
    wal.save(HardState(2, 0, 9), entries(1, 9, b"data"), True)
    wal.save_snapshot(5, 2, b"\x08\x01")
    assert read_from(wal, 1) == entries(1, 9, b"data")
    wal = reopened(wal, tmp_path)
    assert wal.places.find(5) is None
    assert read_from(wal, 6) == entries(6, 9, b"data")
    wal.close()


def test_no_changed_byte_gives_another_entry(tmp_path: Path) -> None:
    wal = created(tmp_path)
    wal.save(HardState(2, 0, 0), entries(1, 3, b"data"), True)
    piece = wal.places.find(1)
    assert piece is not None
    path = Path(piece.segment.path)
    wal.close()
    whole = path.read_bytes()[: piece.end]
    refused = 0
    for at in range(piece.start, piece.end):
        for damaged in (whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]):
            path.write_bytes(damaged)
            try:
                assert read_piece(FILES, piece, 3, LogEntry) == entries(1, 3, b"data")  # it was padding
            except WalCorrupt:
                refused += 1
    assert refused > piece.end - piece.start
