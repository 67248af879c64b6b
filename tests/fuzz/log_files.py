"""The files of the log, and `.snap` files.

A fuzzer cannot guess checksums, so an input is a recipe: pieces between `SEPARATOR`, each with a first byte
that says what to write. A log is refused and left as it is, or it opens, takes an entry and opens again.
"""

from __future__ import annotations

from contextlib import suppress

from pyetcd._native import crc32c
from pyetcd.proto.splice import field_bytes, field_varint
from pyetcd.raft import Entry
from pyetcd.raft.codec import entry_head
from pyetcd.store.storage import snap
from pyetcd.store.storage.wal import HardState, LogEntry, Marker, Replay, Wal, WalError
from pyetcd.store.storage.wal.frames import (
    CRC,
    ENTRY,
    METADATA,
    SNAPSHOT,
    STATE,
    Encoder,
    marker_bytes,
    state_bytes,
)
from pyetcd.store.storage.wal.segments import segment_name
from pyetcd.store.storage.wal.tail import SECTOR_BYTES
from tests.fuzz.target import Target
from tests.store.storage.wal_disk import MemoryFiles
from tests.support.direct_storage import DirectAppender, open_wal

SEPARATOR = b"\xfe\xfe"
NEXT_SEGMENT, AS_IT_IS, LOST_SECTOR, OVERWRITE, SNAP_FILE, STEPS = range(6, 12)  # below: a kind of record
DIRECTORY = "/wal"
INDEX_MAX = (1 << 64) - 1


def log() -> Target:
    def entry(index: int, data: bytes = b"data", term: int = 2, kind: int = 0) -> tuple[int, bytes]:
        return ENTRY, entry_head(Entry(term, index, kind, data)) + data

    def state(commit: int) -> tuple[int, bytes]:
        return STATE, state_bytes(HardState(2, 1, commit))

    head = [(CRC, b"secret"), (METADATA, b"\x08\x01\x10\x02")]
    first = [*head, (SNAPSHOT, marker_bytes(Marker())), entry(1, kind=1), entry(2, b""), entry(3), state(2)]
    marker = SNAPSHOT, marker_bytes(Marker(3, 2, b"\x08\x01"))
    recipes = [
        [*first, entry(4), entry(5, b"d" * 200), entry(4, term=3), (CRC, b"secret")],
        [*first, marker, state(3), (NEXT_SEGMENT, b"\x04"), *head, state(3), entry(4), (LOST_SECTOR, b"")],
        [*first, entry(4, b"d" * 900), (OVERWRITE, b"\x02\x00" + bytes(SECTOR_BYTES))],
        [*first, (LOST_SECTOR, b""), entry(4), (CRC, b"secret")],
        [*first, (AS_IT_IS, b"\x30\0\0\0\0\0\0\0\x08\x02\x10")],
        [(SNAP_FILE, b"\x0a\x02{}\x12\x08\x0a\x02\x08\x01\x10\x03\x18\x02")],
    ]
    seeds = [SEPARATOR.join(bytes([step]) + data for step, data in recipe) for recipe in recipes]
    return Target(_run, seeds, words=[SEPARATOR + bytes([step]) for step in range(STEPS)])


def _segments(recipe: bytes) -> dict[str, bytearray]:
    """Follow a recipe. A `.snap` file in it is checked at once."""
    encoder, segment = Encoder(), bytearray()
    segments = {segment_name(0, 0): segment}
    for piece in filter(None, recipe.split(SEPARATOR)):
        step, data = piece[0] % STEPS, piece[1:]
        if step == CRC:
            encoder.secret = data[:100]
            segment += encoder.mark()
        elif step < NEXT_SEGMENT:
            segment += encoder.record(step, data)
        elif step == NEXT_SEGMENT:
            segment = segments[segment_name(len(segments), int.from_bytes(data[:8], "little"))] = bytearray()
        elif step == AS_IT_IS:
            segment += data
        elif step == LOST_SECTOR and len(segment) < 16 * SECTOR_BYTES:
            segment += bytes(SECTOR_BYTES - len(segment) % SECTOR_BYTES)
        elif step == OVERWRITE:
            at = int.from_bytes(data[:2], "big") % (len(segment) + 1)
            segment[at : at + len(data[2:])] = data[2:]
        elif step == SNAP_FILE:
            for content in (data, field_varint(1, crc32c(data)) + field_bytes(2, data)):
                with suppress(snap.SnapError):
                    snap.decode(content)
    return segments


def _run(recipe: bytes) -> None:
    files = MemoryFiles()
    files.mkdir(DIRECTORY)
    segments = _segments(recipe)
    for name, content in segments.items():
        files.pwrite(files.open(f"{DIRECTORY}/{name}", create=True), bytes(content), 0)
    try:
        wal, replay = _open(files)
    except WalError:
        assert _contents(files) == segments
        return
    indexes = range(replay.marker.index + 1, replay.last_index + 1)
    assert [entry.index for entry in replay.entries] == list(indexes)
    assert replay.hard_state is None or replay.hard_state.commit <= replay.last_index
    added = [LogEntry(1, replay.last_index + 1, 0, b"new")] if replay.last_index < INDEX_MAX else []
    wal.save(None, added, sync=True)
    wal.close()
    written = _contents(files)
    wal, again = _open(files)
    wal.close()
    assert _contents(files) == written, "nothing is left to repair"
    assert (again.marker, again.hard_state) == (replay.marker, replay.hard_state)
    assert again.entries == replay.entries + added


def _contents(files: MemoryFiles) -> dict[str, bytes]:
    return {name: files.read(f"{DIRECTORY}/{name}") for name in files.listdir(DIRECTORY)}


def _open(files: MemoryFiles) -> tuple[Wal, Replay[LogEntry]]:
    return open_wal(files, DIRECTORY, DirectAppender(files), entry=LogEntry, segment_bytes=4096)
