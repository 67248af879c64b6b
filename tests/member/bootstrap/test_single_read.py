"""A start reads its database once: the keys are indexed while their pages are verified."""

from __future__ import annotations

import runpy
import struct
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyetcd.proto.splice import key_value
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.restore import Indexer, Restored, restore, take_indexer
from pyetcd.store.mvcc.revision import TOMBSTONE, MalformedRevision, bucket_key, revision_of
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import DatabaseCorrupt, page
from pyetcd.store.storage.files import OsFiles
from tests.go_programs import REPOSITORY
from tests.interop.servers import Etcd
from tests.support.missing import missing

MIB = 1 << 20
KEYS = 700


def write(path: Path, revisions: int, value_bytes: int, *odd_keys: bytes) -> None:
    """Store puts, some of them with a lease, and deletions."""
    backend = Backend.open(OsFiles(), str(path), None, sync=False)
    for revision in range(2, revisions + 2):
        key, number = b"key-%03d" % (revision % KEYS), revision_of(revision)
        if revision % 11 == 0:
            backend.append(bucket_key(number | TOMBSTONE), key_value(key, 0, 0, 0, b"", 0))
        else:
            lease = 7 if revision % 5 == 0 else 0
            backend.append(bucket_key(number), key_value(key, 2, revision, 2, bytes(value_bytes), lease))
        if revision % 1000 == 0:
            backend.commit_now()
    for key in odd_keys:
        backend.put(schema.KEY, key, b"")
    backend.commit_now()
    backend.discard()


def content(restored: Restored) -> list[object]:
    index = restored.index
    tables = index.live, index.history, index.origins.listed, restored.leases
    return [restored.revision, index.records, *(table.parts for table in tables)]


@pytest.mark.parametrize("has_checksums", [True, False])
@pytest.mark.parametrize(
    ("revisions", "value_bytes", "indexed"),
    [(0, 0, 0), (3, 10, 0), (3, 500, 0), (300, 100, 300), (30_000, 100, 30_000), (2000, 10_000, 2000)],
)
def test_the_opening_indexes_all_but_a_single_leaf_as_a_scan_does(
    revisions: int, value_bytes: int, indexed: int, has_checksums: bool, tmp_path: Path
) -> None:
    write(tmp_path / "db", revisions, value_bytes, bucket_key(revision_of(0)))  # which no index has
    backend = Backend.open(OsFiles(), str(tmp_path / "db"), None, checksums=has_checksums, reader=Indexer())
    indexer = take_indexer(backend)
    assert indexer is not None
    assert indexer.index.records == indexed
    assert content(finish(restore(backend, begun=indexer))) == content(finish(restore(backend)))
    assert take_indexer(backend) is None
    backend.discard()


def test_the_opening_leaves_out_all_rows_from_an_unusual_leaf_on(tmp_path: Path) -> None:
    path = tmp_path / "db"
    write(path, 2000, 10_000)
    data = bytearray(path.read_bytes())
    leaf = data.index(key_value(b"key-300", 2, 1700, 2, bytes(10_000), 7)) // 4096
    while int.from_bytes(data[leaf * 4096 : leaf * 4096 + 8], "little") != leaf:
        leaf -= 1
    data[leaf * 4096 + 16] = 1  # flags the first item as a nested bucket
    _, offset, key_bytes, _ = struct.unpack_from("<4I", data, leaf * 4096 + 16)
    value = leaf * 4096 + 16 + offset + key_bytes
    data[value : value + 32] = bytes(16) + page.header.pack(0, page.LEAF, 0, 0)  # which is empty
    path.write_bytes(data)
    backend = Backend.open(OsFiles(), str(path), None, checksums=False, reader=Indexer())
    indexer = take_indexer(backend)
    assert indexer is not None
    assert 0 < indexer.index.records < 1700
    assert indexer.next_key < bucket_key(revision_of(1700))
    backend.discard()


def test_an_unreadable_revision_fails_the_restore_but_not_the_opening(tmp_path: Path) -> None:
    write(tmp_path / "db", 3000, 100, bucket_key(revision_of(1500)) + b"odd")
    backend = Backend.open(OsFiles(), str(tmp_path / "db"), None, reader=Indexer())
    with pytest.raises(MalformedRevision):
        finish(restore(backend, begun=take_indexer(backend)))
    backend.discard()


def test_no_row_of_a_damaged_page_is_indexed(tmp_path: Path) -> None:
    path, indexer = tmp_path / "db", Indexer()
    write(path, 2000, 10_000)
    record = key_value(b"key-300", 2, 1700, 2, bytes(10_000), 7)
    path.write_bytes(path.read_bytes().replace(record, record.replace(b"key-300", b"damaged")))
    with pytest.raises(DatabaseCorrupt):
        Backend.open(OsFiles(), str(path), None, reader=indexer)
    assert 0 < indexer.index.records < 1700


def test_a_discarded_database_keeps_no_index(tmp_path: Path) -> None:
    write(tmp_path / "db", 100, 10)
    backend = Backend.open(OsFiles(), str(tmp_path / "db"), None, reader=Indexer())
    backend.discard()
    assert take_indexer(backend) is None


class Limited(Etcd):
    """A member whose command may be preceded by that of a cgroup."""

    launcher: tuple[str, ...] = ()

    def command(self) -> list[str]:
        return [*self.launcher, *super().command()]


def test_a_member_reads_a_database_that_exceeds_its_memory_once(tmp_path: Path) -> None:
    memory = runpy.run_path(str(REPOSITORY / "bench" / "memory_limit.py"))
    database = tmp_path / "data" / "member" / "snap" / "db"
    with ExitStack() as stack:
        try:
            launcher = stack.enter_context(memory["limited"](128 * MIB))
        except (SystemExit, OSError) as error:
            missing("root", str(error))
        member = stack.enter_context(closing(Limited(tmp_path)))
        member.stop()
        write(database, 30_000, 10_000)
        memory["evict"](database)
        member.launcher = tuple(launcher)
        member.start()
        counts = dict(
            line.split(": ") for line in Path(f"/proc/{member.process.pid}/io").read_text().splitlines()
        )
        assert 0.9 < int(counts["read_bytes"]) / database.stat().st_size < 1.25
        assert member.range(b"key-", b"key.").header.revision == 30_001
