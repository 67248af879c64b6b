"""A database without its checksum file, as Go's etcd or a restore leaves it. An input is the file.

A fuzzer cannot guess the checksums of the meta pages, so they are put right. `etcdutl bbolt check` must end
on any file. A member refuses it, or reads every key by scan and by lookup alike, and can commit to it.
"""

from __future__ import annotations

import struct
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd._native import fnv64a
from pyetcd.proto.splice import Malformed, varint
from pyetcd.store.mvcc.record import first_record, tombstone_record
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.revision import TOMBSTONE, MalformedRevision, bucket_key, revision_of
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database, DatabaseError, meta, page
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.inspection import Inspection
from tests.fuzz.target import Target

PAGE_BYTES = meta.MIN_PAGE_SIZE
_META_FIELDS = slice(page.HEADER_SIZE, page.HEADER_SIZE + 56)
FILES = OsFiles()

Content = dict[bytes, dict[bytes, bytes]]


def database() -> Target:
    directory = TemporaryDirectory(prefix="fuzz-")

    def run(data: bytes) -> None:
        path = Path(directory.name, "db")
        path.write_bytes(_with_checksums(data))
        _check(str(path))

    return Target(run, _seeds(), input_bytes_max=10 * PAGE_BYTES)


def _seeds() -> list[bytes]:
    def leaf(page_id: int, rows: dict[bytes, bytes], flag: int = 0, overflow: int = 0) -> bytes:
        return page.encode_leaf(page_id, list(rows), list(rows.values()), [flag] * len(rows), overflow)

    def bucket(root: int, inline: bytes = b"") -> bytes:
        return page.bucket_header.pack(root, 0) + inline

    def file(*pages: bytes, freelist: int = meta.NO_FREELIST) -> bytes:
        body = b"".join(each + bytes(-len(each) % PAGE_BYTES) for each in pages)
        count = 2 + len(body) // PAGE_BYTES
        return b"".join(meta.encode(meta.Meta(PAGE_BYTES, 2, 0, freelist, count, n)) for n in (2, 3)) + body

    keys = [bucket_key(revision_of(main)) for main in (2, 3, 4)]
    records = {
        keys[0]: first_record(b"a", varint(2), b"v", 0),
        keys[1]: first_record(b"b", varint(3), b"v", 7),
        bucket_key(revision_of(4) | TOMBSTONE): tombstone_record(b"a"),
    }
    small = bucket(0, leaf(0, {schema.FINISHED_COMPACT: keys[0]}))
    late = bucket_key(revision_of(9))
    return [
        file(leaf(2, {schema.KEY: bucket(0, leaf(0, records)), schema.META: small}, page.BUCKET)),
        file(
            leaf(2, {schema.KEY: bucket(3), schema.META: small}, page.BUCKET),
            page.encode_branch(3, [keys[0], late], [4, 5], 0),
            leaf(4, records),
            leaf(5, {late: first_record(b"c", varint(9), b"v" * PAGE_BYTES, 0)}, overflow=1),
        ),
        file(
            leaf(2, {b"outer": bucket(3)}, page.BUCKET),
            leaf(3, {b"inner": small}, page.BUCKET),
            page.header.pack(4, page.FREELIST, 1, 0) + struct.pack("<Q", 5),
            b"free",
            freelist=4,
        ),
    ]


def _with_checksums(data: bytes) -> bytes:
    pages = [data[:PAGE_BYTES], data[PAGE_BYTES:]]
    end = _META_FIELDS.stop
    return b"".join(
        each[:end] + struct.pack("<Q", fnv64a(each[_META_FIELDS])) + each[end + 8 :] if each[end:] else each
        for each in pages
    )


def _check(path: str) -> None:
    with suppress(DatabaseError), closing(Inspection.open(FILES, path)) as inspection:
        inspection.walk(lambda problem: None, lambda visit: None)
    try:
        opened = _open(path)
    except DatabaseError:
        return
    with closing(opened):
        content = _content(opened)
        with suppress(Malformed, MalformedRevision), closing(opened.pin()) as pin:
            for _ in restore(pin):
                pass
        _change(opened, content)
    with closing(_open(path)) as again:
        assert _content(again) == content


def _open(path: str) -> Database:
    return Database.open(FILES, path, checksums=False, sync=False, grow_bytes=0)


def _content(opened: Database) -> Content:
    content: Content = {}
    with closing(opened.pin()) as pin:
        for name in pin.buckets():
            rows = pin.scan(name)
            content[name] = dict(rows)
            assert rows == sorted(content[name].items())
            assert [pin.get(name, key) for key, _ in rows] == [value for _, value in rows]
    return content


def _change(opened: Database, content: Content) -> None:
    """In each bucket, delete the first key and put one. Do the same to `content`."""
    commit = opened.begin()
    for name, rows in content.items():
        changes: dict[bytes, bytes | None] = dict.fromkeys(list(rows)[:1]) | {b"new": b"value"}
        for _ in commit.apply(name, sorted(changes), changes):
            pass
        content[name] = {key: value for key, value in (rows | changes).items() if value is not None}
    opened.commit(commit)
