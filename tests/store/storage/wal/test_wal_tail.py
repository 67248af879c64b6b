"""A torn end of a log is cut off. Damage to data that was durable is refused."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from pyetcd.store.storage.wal import HardState, LogEntry, Replay, Wal, WalCorrupt
from pyetcd.store.storage.wal.tail import _lengths_agree
from tests.store.storage.wal_disk import SECTOR, MemoryFiles
from tests.support.direct_storage import DirectAppender, open_wal
from tests.support.log_records import locate

PATH = "/wal/0000000000000000-0000000000000000.wal"
SIZE = 16384
SECRET = b"secret"


def open_log(files: MemoryFiles, **more: int) -> tuple[Wal, Replay[LogEntry]]:
    appender = DirectAppender(files)
    return open_wal(files, "/wal", appender, entry=LogEntry, segment_bytes=SIZE, secret=b"others", **more)


@dataclass
class Made:
    """A log of `batches`: entries and the commit of the batch before, as a leader of one member writes
    them.
    """

    image: bytes
    starts: list[int]  # where each entry begins
    end: int

    def disk(self, image: bytes) -> MemoryFiles:
        files = MemoryFiles()
        files.mkdir("/wal")
        files.pwrite(files.open(PATH, create=True), image, 0)
        return files


def make(payloads: list[bytes], states: bool = True, closed: bool = False) -> Made:
    """`closed`: its member has stopped in good order; else it was killed, and the last write may be torn."""
    files = MemoryFiles()
    wal = Wal.create(files, "/wal", b"meta", DirectAppender(files), segment_bytes=SIZE, secret=SECRET)
    for index, data in enumerate(payloads, 1):
        wal.save(HardState(2, 1, index - 1) if states else None, [LogEntry(2, index, 0, data)], True)
        wal.completed()
    if closed:
        wal.close()
    starts = [locate(files, "/wal", index)[1] for index in range(1, len(payloads) + 1)]
    image = files.read(PATH)
    return Made(image, starts, len(image.rstrip(b"\0")) + 7 & -8)


def check_cut(made: Made, files: MemoryFiles, at: int, entries: int) -> None:
    """The log opens with so many entries, keeps what it cut off, and can be gone on with."""
    before = files.read(PATH)
    wal, replay = open_log(files)
    assert len(replay.entries) == entries
    assert files.read(PATH + ".broken") == before.rstrip(b"\0")
    assert files.read(PATH).rstrip(b"\0") == made.image[:at].rstrip(b"\0")
    wal.save(HardState(3, 1, entries), [LogEntry(3, entries + 1, 0, b"after")], True)
    wal.close()
    files.unlink(PATH + ".broken")
    wal, replay = open_log(files)
    wal.close()
    assert not files.exists(PATH + ".broken")
    assert replay.entries[-1] == LogEntry(3, entries + 1, 0, b"after", replay.entries[-1].size)


def check_refused(files: MemoryFiles, offset: int | None = None) -> WalCorrupt:
    """The log does not open, says where, and nothing on disk has changed."""
    before = {name: files.read(name) for name in files.names if not files.is_dir(name)}
    with pytest.raises(WalCorrupt) as caught:
        open_log(files)
    assert str(caught.value).startswith(f"wal: {PATH} is corrupt at offset ")
    if offset is not None:
        assert caught.value.offset == offset
    assert {name: files.read(name) for name in files.names if not files.is_dir(name)} == before
    return caught.value


def test_a_file_that_ends_inside_the_last_record_is_cut_wherever_it_ends() -> None:
    made = make([b"first" * 10, b"second" * 30], states=False)
    for end in range(made.starts[-1] + 1, made.end - 7):
        check_cut(made, made.disk(made.image[:end]), made.starts[-1], 1)


def test_a_record_whose_last_bytes_are_still_zero_is_cut() -> None:
    made = make([b"first" * 10, b"second" * 30], states=False)
    for end in range(made.starts[-1] + 8, made.end - 16):
        image = made.image[:end] + bytes(SIZE - end)
        check_cut(made, made.disk(image), made.starts[-1], 1)


def test_a_record_whose_last_byte_changed_is_refused() -> None:
    made = make([b"first" * 10, b"second" * 30], states=False)
    image = bytearray(made.image)
    last = len(made.image.rstrip(b"\0")) - 1
    image[last] = 0
    check_refused(made.disk(bytes(image)), made.starts[-1])


def test_any_sector_of_the_last_write_may_be_missing() -> None:
    made = make([b"first", bytes(range(1, 255)) * 12])
    first = -(-made.starts[1] // SECTOR)
    for sector in range(first, made.end // SECTOR + 1):
        image = bytearray(made.image)
        image[sector * SECTOR : (sector + 1) * SECTOR] = bytes(SECTOR)
        if bytes(image) != made.image:
            files = made.disk(bytes(image))
            wal, replay = open_log(files)
            wal.close()
            assert files.exists(PATH + ".broken") or sector * SECTOR >= made.end - 40
            assert len(replay.entries) in (1, 2)


def test_a_sector_of_zeros_in_the_midst_is_refused_where_the_log_shows_it_had_been_durable() -> None:
    made = make([b"p%d" % i * 100 for i in range(40)])
    last = made.end // SECTOR - 3
    for sector in range(last):
        image = bytearray(made.image)
        image[sector * SECTOR : (sector + 1) * SECTOR] = bytes(SECTOR)
        check_refused(made.disk(bytes(image)))


def test_one_flipped_bit_anywhere_is_refused() -> None:
    made = make([b"alpha" * 9, b"beta" * 40, bytes(600), b"omega" * 7])
    # A flip in padding changes nothing that is read.
    meaning = {at for at in range(made.end) if not _is_padding(made.image, at)}
    for at in range(made.end):
        for bit in (0, 7) if at % 3 else range(8):
            image = bytearray(made.image)
            image[at] ^= 1 << bit
            files = made.disk(bytes(image))
            if at in meaning:
                check_refused(files)
            else:
                open_log(files)[0].close()


def _is_padding(image: bytes, at: int) -> bool:
    frame = 0
    while True:
        length = int.from_bytes(image[frame : frame + 7], "little")
        end = frame + 8 + length
        behind = end + -length % 8
        if at < behind:
            return at >= end
        frame = behind


def test_a_value_that_is_a_copy_of_a_log_proves_nothing() -> None:
    """The first sector of the last write is missing, and behind it a value looks like marks and records."""
    other = make([b"p%d" % i * 100 for i in range(20)]).image.rstrip(b"\0").replace(SECRET, b"theirs")
    made = make([b"first" * 80, other], states=False)
    start = made.starts[-1]
    for shift in range(8):  # frames lie at multiples of eight
        made = make([b"first" * 80, bytes(shift) + other], states=False)
        sector = -(-start // SECTOR) * SECTOR
        image = made.image[:start] + bytes(sector - start) + made.image[sector:]
        check_cut(made, made.disk(image), start, 1)


def test_after_a_clean_stop_no_damage_counts_as_a_torn_tail() -> None:
    """Not even what looks like one: a flip in a record of zeros, or a sector of them."""
    made = make([b"first", b"v" + bytes(2000)], states=False, closed=True)
    for at in range(made.starts[1] // SECTOR * SECTOR, made.end - SECTOR, SECTOR):
        image = bytearray(made.image)
        image[at + 200] ^= 4
        check_refused(made.disk(bytes(image)))
        image[at : at + SECTOR] = bytes(SECTOR)
        if image.startswith(made.image[: made.starts[1]]) and bytes(image) != made.image:
            check_refused(made.disk(bytes(image)), made.starts[1])


def test_a_length_changed_to_something_large_does_not_cut_the_log_short() -> None:
    made = make([b"alpha" * 9, b"beta" * 40, b"omega" * 7])
    for start in made.starts:
        image = bytearray(made.image)
        image[start + 3] ^= 0x10
        check_refused(made.disk(bytes(image)), start)


@pytest.mark.parametrize("image", [b"", bytes(SIZE), bytes(SIZE) + b"x", b"garbage!" * 100, b"\xff" * SIZE])
def test_an_invalid_segment_is_refused(image: bytes) -> None:
    made = make([b"x"])
    assert check_refused(made.disk(image)).offset == 0


def test_zeros_inside_a_sector_that_holds_data_are_refused() -> None:
    made = make([b"alpha" * 3, b"beta" * 4, b"omega" * 7], states=False)
    image = bytearray(made.image)
    image[made.starts[1] : made.starts[2]] = bytes(made.starts[2] - made.starts[1])
    check_refused(made.disk(bytes(image)), made.starts[1])


def test_garbage_behind_the_end_is_refused() -> None:
    made = make([b"alpha" * 3])
    image = bytearray(made.image)
    image[made.end : made.end + 16] = b"\x01garbage\x02garbage"
    check_refused(made.disk(bytes(image)), made.end)


@pytest.mark.parametrize("before", [b"\x08\x02\x10", b"\x08\x02\x10\x05\x1a"], ids=["checksum", "length"])
def test_a_varint_that_is_cut_short_may_be_torn_and_one_that_is_too_long_may_not(before: bytes) -> None:
    assert all(_lengths_agree(before + b"\x80" * count, 100) for count in range(10))
    assert not _lengths_agree(before + b"\x80" * 10, 100)


@pytest.mark.parametrize("kind", [1, 3, 5])
def test_a_last_entry_whose_kind_changed_is_refused_despite_a_sector_of_zeros_in_its_value(kind: int) -> None:
    made = make([b"first", bytes(2 * SECTOR) + b"end"], states=False)
    image = bytearray(made.image)
    image[made.starts[1] + 9] = kind
    files = made.disk(bytes(image))
    with pytest.raises(WalCorrupt, match=f"at offset {made.starts[1]}"):
        open_log(files)
    assert files.read(PATH) == image
