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

from pyetcd.explore import Imported, Refused, parse_import
from pyetcd.explore.files import etcd_files, spool
from pyetcd.explore.files.importing import stream_import

LEASE = 0x694D9A3B5C7E1F05
LOCK = b"/lock/%x" % LEASE
Read = Callable[..., Imported]


def record(key: bytes, value: bytes = b"", **more: object) -> str:
    fields = {name: b64encode(data).decode() for name, data in (("key", key), ("value", value)) if data}
    return json.dumps(fields | more)


def exported(*records: str) -> bytes:
    return ('{"header":{"revision":9},"kvs":[\n' + ",\n".join(records) + '\n],"count":2}\n').encode()


def stream(data: bytes, items: spool.Spool, step: int, **choices: Any) -> list[str]:
    assert etcd_files.can_stream(data[:256])
    rest = (data[at : at + step] for at in range(256, len(data), step))
    return stream_import(
        data[:256], rest, items, **{"prefix": b"", "strip_prefix": b"", "skip_leased": True} | choices
    )


def streamed(data: bytes, **choices: Any) -> Imported:
    with closing(spool.Spool()) as items:
        warnings = stream(data, items, 7, **choices)
        return Imported("etcd", dict(items), warnings)


both_readers = pytest.mark.parametrize("read", [parse_import, streamed])
GOOD = exported(record(b"/a", b"1"), record(b"/b", b"2"))


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_a_stream_is_read_in_any_layout_and_encoding(indent: int | None, encoding: str) -> None:
    items = {b"\xff%d" % size: bytes(size) for size in range(30)}
    text = json.dumps(json.loads(exported(*map(record, items, items.values(), strict=True))), indent=indent)
    assert streamed(text.replace("\n", "\r\n").encode(encoding)).items == items


def test_a_stream_is_refused_wherever_it_is_cut() -> None:
    for size in range(GOOD.index(b"[") + 1, len(GOOD) - 1):
        with pytest.raises(Refused, match=r"line \d: the file is cut off"):
            streamed(GOOD[:size])


def test_a_stream_keeps_its_values_out_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spool, "MEMORY_BYTES", 1000)
    data = exported(*(record(b"%d" % number, bytes(20_000)) for number in range(200)))
    with closing(spool.Spool()) as items:
        tracemalloc.start()
        try:
            stream(data, items, 50_000)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert list(items.values()) == [bytes(20_000)] * 200
    assert peak < len(data) / 5


def test_a_stream_names_the_limit_that_it_meets(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(spool, "MEMORY_BYTES", 100)
    monkeypatch.setattr(etcd_files, "RECORD_BYTES_MAX", 1000)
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
def test_leased_keys_are_skipped_and_only_locks_on_request(read: Read, lease: object) -> None:
    data = exported(record(LOCK, lease=lease), record(b"/a", lease=lease), record(b"/b" + LOCK))
    imported = read(data, skip_leased=False)
    assert list(imported.items) == [b"/a", b"/b" + LOCK]
    assert [text[:14] for text in imported.warnings] == ["skipped /lock/", "/a had a lease"]
    assert list(read(data).items) == [b"/b" + LOCK]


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
        ("", b"url:jdbc:x?ssl=true", "the name may end at its colon"),
        ("a.properties", rb"b=C\\d", "\\ has another meaning"),
        ("a.properties", b'b = "c"', '" has another meaning'),
        ("a.properties", b"color = #fff", "# has another meaning"),
        ("a.properties", b"!b=c", "! has another meaning"),
        ("a.properties", b"url:jdbc:x?ssl=true", "a colon after the name has"),
        ("a.properties", b"home: ~", "a colon after the name has"),
        ("a.properties", b"export b=c", "a blank after the name has"),
        ("a.properties", b"b=c ", "a blank after the value has"),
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


def test_a_name_may_have_a_colon_if_nothing_speaks_for_properties() -> None:
    assert parse_import(b"Logging:Level=1").items == {b"Logging:Level": b"1"}
    assert parse_import(b"a:b?c=1", format="env").items == {b"a:b?c": b"1"}


def test_properties_are_never_read_as_yaml() -> None:
    with pytest.raises(Refused, match="line 1: a colon"):
        parse_import(b"home: ~", name="a.properties")
    assert parse_import(b"url = a:b=c\nempty = \n", name="a.properties").items == {
        b"url": b"a:b=c",
        b"empty": b"",
    }


HEADER = '{"cluster_id":1,"member_id":2,"revision":3,"raft_term":2}'
KV = '{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"Yg=="}'
WATCH = f'{{"Header":{HEADER},"Events":[{{"kv":{KV}}}],"CompactRevision":0,"Canceled":false}}\n'
V2_NODE = '{"key":"/a","value":"b","modifiedIndex":4,"createdIndex":4}'


@pytest.mark.parametrize("format", [None, "json"])
@pytest.mark.parametrize(
    ("text", "name"),
    [
        (f'{{"action":"get","node":{{"dir":true,"nodes":[{V2_NODE}]}}}}', "v2 API"),
        (V2_NODE, "v2 API"),
        (WATCH, "output of a watch"),
        (WATCH * 2, "output of a watch"),
        (f'{{"result":{{"header":{HEADER},"created":true}}}}', "output of a watch"),
        (f'{{"kv":{KV}}}', "event of a watch"),
        (f'{{"header":{HEADER},"succeeded":true,"responses":[]}}', "transaction"),
        ('{"header":{"cluster_id":1,"member_id":2,"raft_term":2},"members":[]}', "list of members"),
        (HEADER[:-1] + ',"ID":7,"TTL":60}', "lease"),
        (f'{{"header":{HEADER},"users":["root"]}}', "a response of etcd"),
        (f'{{"result":{{"range_response":{{"header":{HEADER},"kvs":[{KV}]}}}}}}', "a response of etcd"),
        (KV, "single record"),
        ('{"key":"a","flags":0,"value":"Yg=="}', "single record of Consul"),
        ('{"LockIndex":0,"Key":"a","Flags":0,"Value":null,"ModifyIndex":7}\n' * 2, "single record of Consul"),
        ('{"etcdserver":"3.7.0","etcdcluster":"3.7.0"}', "version"),
        (f"[{KV}]", "the list kvs"),
        ('[{"Endpoint":"a","Status":{}}]', "etcdctl endpoint"),
        ('{"hash":1,"revision":2,"totalKey":3,"totalSize":4}', "snapshot"),
        ('{"error":"no user","code":3,"message":"no user"}', "error message"),
        ('{"error":{"code":14,"message":"no leader"}}', "error message"),
        ('{"errorCode":100,"message":"Key not found","cause":"/a","index":4}', "error message"),
        ('[{"key":"a","value":"Yg=="}]', "list of records"),
    ],
)
def test_another_output_is_refused_by_its_name(text: str, name: str, format: str | None) -> None:
    with pytest.raises(Refused, match=f"the file is .*{name}"):
        parse_import(text.encode(), format=format)


def test_etcdctl_s_fields_are_not_taken_for_yaml() -> None:
    with pytest.raises(Refused, match="a response of etcd"):
        parse_import(b'"ClusterID" : 1\n"MemberID" : 2\n"Revision" : 3\n"RaftTerm" : 2\n"Key" : "a"\n')


@pytest.mark.parametrize(
    "text",
    [
        '{"action":"run","node":{"name":"a"}}',
        '{"header":{"colour":"red"},"events":"on"}',
        '{"key":"a","value":"b"}',
        '{"key":"a","flags":"-v","value":"b"}',
        '{"code":"5","message":"a"}',
        '{"code":5,"message":"a","colour":"red"}',
    ],
)
def test_settings_with_similar_names_are_imported(text: str) -> None:
    assert len(parse_import(text.encode()).items) >= 2


def test_consul_s_export_is_imported() -> None:
    export = b'[{"key":"a/","flags":0,"value":""},\n{"key":"a/b","flags":0,"value":"/w=="}]'
    assert parse_import(export, prefix=b"/").items == {b"/a/": b"", b"/a/b": b"\xff"}
    for old, new, cause in (
        (b'0,"value":"/', b'7,"value":"/', "line 2: Consul's key a/b has the flags 7"),
        (b"/w==", b"plain text", "line 2: .* base64"),
    ):
        with pytest.raises(Refused, match=cause):
            parse_import(export.replace(old, new))


def test_the_keys_of_consul_s_sessions_are_skipped() -> None:
    answer = b'[{"Key":"a","Flags":0,"Value":null},{"Key":"lock","Flags":9,"Value":"YQ==","Session":"id"}]'
    imported = parse_import(answer)
    assert (imported.items, imported.warnings[0][:12]) == ({b"a": b""}, "skipped lock")


def test_consul_s_export_is_said_to_lack_sessions() -> None:
    imported = parse_import(b'[{"key":"leader","flags":0,"value":"YQ=="}]')
    assert not imported.has_leases
    assert ["does not tell which keys belong to a session" in each for each in imported.warnings] == [True]


def test_consul_s_namespaces_are_not_merged() -> None:
    record = b'{"key":"%b","flags":0,"value":"","namespace":"%b"}'
    export = b"[%b,\n%b]" % (record % (b"a", b"x"), record % (b"b", b"y"))
    with pytest.raises(Refused, match="line 2: record 2 is from another of Consul's namespaces"):
        parse_import(export)
    assert len(parse_import(export.replace(b'"y"', b'"x"')).items) == 2


def test_deeply_nested_wrappers_are_refused() -> None:
    with pytest.raises(Refused, match="nested more than"):
        parse_import(b'{"result":' * 9000 + b"1" + b"}" * 9000)


def test_an_export_may_be_named_like_java_properties() -> None:
    assert parse_import(GOOD, name="app.properties").items == {b"/a": b"1", b"/b": b"2"}
