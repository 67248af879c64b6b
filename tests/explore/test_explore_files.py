"""Exports that are read as a stream, leases in files, and ambiguous lines. These tests need no server."""

from __future__ import annotations

import json
import re
import tempfile
import tracemalloc
from base64 import b64encode
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from pyetcd.explore import Imported, Refused, _etcd_files, _spool, parse_import
from pyetcd.explore.importing import stream_import

LEASE = 0x694D9A3B5C7E1F05
LOCK = b"/lock/%x" % LEASE
Read = Callable[..., Imported]


def record(key: bytes, value: bytes = b"", **more: object) -> str:
    fields = {name: b64encode(data).decode() for name, data in (("key", key), ("value", value)) if data}
    return json.dumps(fields | more)


def exported(*records: str) -> bytes:
    return ('{"header":{"revision":9},"kvs":[\n' + ",\n".join(records) + '\n],"count":2}\n').encode()


def stream(data: bytes, items: _spool.Spool, step: int, **choices: Any) -> list[str]:
    assert _etcd_files.can_stream(data[:256])
    rest = (data[at : at + step] for at in range(256, len(data), step))
    return stream_import(
        data[:256], rest, items, **{"prefix": b"", "strip_prefix": b"", "skip_leased": False} | choices
    )


def streamed(data: bytes, **choices: Any) -> Imported:
    with closing(_spool.Spool()) as items:
        warnings = stream(data, items, 7, **choices)
        return Imported("etcd", dict(items), warnings)


both_readers = pytest.mark.parametrize("read", [parse_import, streamed])
GOOD = exported(record(b"/a", b"1"), record(b"/b", b"2"))


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_a_stream_is_read_in_any_layout_and_encoding(indent: int | None, encoding: str) -> None:
    items = {b"\xff%d" % size: bytes(size) for size in range(30)}
    text = json.dumps(json.loads(exported(*map(record, items, items.values()))), indent=indent)
    assert streamed(text.replace("\n", "\r\n").encode(encoding)).items == items


def test_a_stream_is_refused_wherever_it_is_cut() -> None:
    for size in range(GOOD.index(b"[") + 1, len(GOOD) - 1):
        with pytest.raises(Refused, match=r"line \d: the file is cut off"):
            streamed(GOOD[:size])


def test_a_stream_keeps_its_values_out_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_spool, "MEMORY_BYTES", 1000)
    data = exported(*(record(b"%d" % number, bytes(20_000)) for number in range(200)))
    with closing(_spool.Spool()) as items:
        tracemalloc.start()
        try:
            stream(data, items, 50_000)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert list(items.values()) == [bytes(20_000)] * 200
    assert peak < len(data) / 5


def test_a_stream_names_the_limit_that_it_meets(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(_spool, "MEMORY_BYTES", 100)
    monkeypatch.setattr(_etcd_files, "RECORD_BYTES_MAX", 1000)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "none"))
    assert len(streamed(GOOD).items) == 2
    for size, cause in ((200, "set TMPDIR"), (2000, "record is larger")):
        with pytest.raises(Refused, match=cause):
            streamed(exported(record(b"a", bytes(size))))


BAD = {
    "line 2: no record has a value": exported(record(b"a")).replace(b":9", b':9,"cluster_id":1'),
    "line 2: .* unknown field 'Value'": exported(record(b"a", Value="MQ==")),
    "line 2: the lease": exported(record(b"a", lease="x")),
    "line 3: the key a appears twice": exported(record(b"a", b"1"), record(b"a", b"2")),
    "line 3: the value in record 2": GOOD.replace(b"Mg==", b"2"),
    "line 2: 'key' appears twice": GOOD.replace(b"value", b"key"),
    "invalid JSON in line 3": GOOD.replace(b'"Mg=="', b"Mg=="),
    "line 5": GOOD + GOOD,
    "no keys": exported(),
}


@both_readers
@pytest.mark.parametrize("cause", BAD)
def test_a_bad_export_is_refused_with_its_line(read: Read, cause: str) -> None:
    with pytest.raises(Refused, match=cause):
        read(BAD[cause])


@both_readers
def test_an_export_may_have_only_empty_values(read: Read) -> None:
    assert read(exported(record(b"a"))).items == {b"a": b""}


@both_readers
def test_a_part_of_a_range_is_imported_with_a_warning(read: Read) -> None:
    assert not read(GOOD).warnings
    assert "--limit" in read(GOOD.replace(b'"count"', b'"more":true,"count"')).warnings[0]


@both_readers
@pytest.mark.parametrize("lease", [LEASE, str(LEASE), float(LEASE)], ids=["etcdctl", "gateway", "jq"])
def test_locks_are_skipped_and_other_leased_keys_on_request(read: Read, lease: object) -> None:
    data = exported(record(LOCK, lease=lease), record(b"/a", lease=lease), record(b"/b" + LOCK))
    imported = read(data)
    assert list(imported.items) == [b"/a", b"/b" + LOCK]
    assert [text[:14] for text in imported.warnings] == ["skipped /lock/", "/a had a lease"]
    assert list(read(data, skip_leased=True).items) == [b"/b" + LOCK]


def test_what_looks_like_a_lock_in_a_format_without_leases_gets_a_warning() -> None:
    imported = parse_import(LOCK + b'=""\n/a=""\n')
    assert list(imported.items) == [LOCK, b"/a"]
    assert imported.warnings[0].startswith(f"check {LOCK.decode()}:")


@both_readers
def test_every_key_must_have_the_stripped_prefix(read: Read) -> None:
    assert list(read(GOOD, strip_prefix=b"/", prefix=b"x").items) == [b"xa", b"xb"]
    with pytest.raises(Refused, match="line 3: the key /b does not start with /a"):
        read(GOOD, strip_prefix=b"/a", prefix=b"x")


@pytest.mark.parametrize(
    ("name", "line", "cause"),
    [
        ("", rb'DIR="C:\Users\tom\new"', r"\t is an escape, but \U is none"),
        ("", rb'DIR="\\host\share"', r"\\ is an escape"),
        ("", b'b="1\\\n2"', "a backslash at the end"),
        ("", rb"url=http\://host", r"\: may be an escape"),
        ("", rb"b=caf\u00e9", r"\u00e9 may be an escape"),
        ("a.properties", rb"b=C\\d", "\\ has another meaning"),
        ("a.properties", b'b = "c"', '" has another meaning'),
        ("a.properties", b"color = #fff", "# has another meaning"),
        ("a.properties", b"!b=c", "! has another meaning"),
    ],
)
def test_an_ambiguous_line_is_refused(name: str, line: bytes, cause: str) -> None:
    with pytest.raises(Refused, match=re.escape(f"line 3: {cause}")):
        parse_import(b"# \\\na=1\n" + line, name=name)


@pytest.mark.parametrize(
    ("line", "value", "warnings"),
    [
        (rb'a="C:\temp\new\r\\U"', b"C:\temp\new\r\\U", 3),  # as 0.3.0 exports this value
        (rb"a='C:\temp\:'", rb"C:\temp\:", 0),
        (rb'a="\d+\$"', rb"\d+$", 0),
        (rb"a=C:\temp", rb"C:\temp", 1),
    ],
)
def test_backslashes_that_may_be_meant_otherwise_get_a_warning(
    line: bytes, value: bytes, warnings: int
) -> None:
    imported = parse_import(line)
    assert imported.items == {b"a": value}
    assert [text[:7] for text in imported.warnings] == ["line 1:"] * warnings


@pytest.mark.parametrize(("end", "value"), [(b"\n", b"1\r\n2"), (b"\r\n", b"1\n2"), (b"", b"1\n2")])
def test_a_quoted_carriage_return_is_kept_only_if_lines_end_without_one(end: bytes, value: bytes) -> None:
    assert parse_import(b'a="1\r\n2"' + end).items == {b"a": value}


def test_an_export_may_be_named_like_java_properties() -> None:
    assert parse_import(GOOD, name="app.properties").items == {b"/a": b"1", b"/b": b"2"}
