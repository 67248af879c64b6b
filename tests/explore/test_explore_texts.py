"""Files to import, and values as text. These tests need no server."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd import explore
from pyetcd.explore import Refused, parse_import
from tests.explore.explore_data import CONFIG_MAP

FILES = {
    "json": '{\n"db": {"host": "é", "v": 1.10}\n}\n',
    "yaml": "# a=b\ndb:\n  host: é\n  v: 1.10\n",
    "env": "# a: b\n\nexport db/host = 'é' \ndb/v=1.10 # why\n",
    "etcd": '{"kvs":[{"key":"ZGIvaG9zdA==","value":"w6k="},\n{"key":"ZGIvdg==","value":"MS4xMA=="}]}\n',
}
ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(50))
BAD = {
    "is empty": b" \n",
    "no keys": b"{}",
    "line 2 is not UTF-8": b"a=1\nb=\xe9",
    "line 2 is not KEY=value": b"a=1\nb",
    "line 1 has an unclosed quote": b'a="1\nb=2',
    "JSON in line 2": b'{"a":\n}',
    "YAML in line 2": b"a: 1\nb: c: d",
    "line 2: 'a' appears twice": b"a: 1\na: 2",
    "line 3: the key a/b appears twice": b'{"a/b": "}\\":",\n"a": {\n"b": 2}}',
    "line 4: the key a appears twice": b"a='1\n'\n#\na=2",
    "line 2, column 6: NaN": b'{"a": "NaN",\n"b": NaN}',
    "line 2: unacceptable character": b"a: 1\nb: \x01",
    "comma": b'{"a": 1,\n}',
    "not tabs": b"a:\n\tb: 1",
    "a list": b"[1]",
    "line 1: .* empty key": b'{"": 1}',
    "line 1: .*half of a character": rb'{"a": "\ud800"}',
    "line 2: the key in record 1": b'{"kvs": [\n{"key": "a/b"}]}',
    "tag !include": b"a: !include b",
    "nested": b"a: " + b"[" * 100_000,
    "levels deep": b"[" * 100_000,
    "aliases expand": ALIASES.encode(),
    "larger than": bytes(explore.IMPORT_BYTES_MAX + 1),
}


@pytest.mark.parametrize("format", FILES)
def test_a_file_is_the_same_however_it_was_saved(format: str) -> None:
    expected = explore.Imported(format, {b"/db/host": "é".encode(), b"/db/v": b"1.10"})
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"):
        for end in ("\n", "\r\n", "\r", " \n\n"):
            assert parse_import(FILES[format].replace("\n", end).encode(encoding), prefix=b"/") == expected


def test_yaml_keeps_its_spelling_and_merges() -> None:
    items = parse_import(b"a: &a {x: no, y: 010}\nb: {<<: *a, y: }\n---\nc: [1, '2', true]").items
    assert items == {b"a/x": b"no", b"a/y": b"010", b"b/x": b"no", b"b/y": b"", b"c": b'[1,"2",true]'}


@pytest.mark.parametrize("cause", BAD)
def test_a_bad_file_is_refused_with_its_cause(cause: str) -> None:
    with pytest.raises(Refused, match=cause):
        parse_import(BAD[cause])


@given(st.binary() | st.text("ax0:=-&*!<{}[]\"'\\#, \n").map(str.encode))
def test_any_bytes_can_be_shown_and_offered_as_a_file(data: bytes) -> None:
    assert explore.key_text(data).isprintable()
    assert explore.parse_key(explore.key_text(data)) == data
    assert explore.decode(data).forms[-1] == "bytes"
    with suppress(Refused):
        assert parse_import(data).items


@pytest.mark.parametrize(
    ("value", "form", "text"),
    [
        (b"hello\r\n", "text", "hello\r\n"),
        (b'{"a":[1.10]}', "json", '{\n  "a": [\n    1.10\n  ]\n}'),
        (b"a: 1 # one", "yaml", "a: 1 # one"),
        (CONFIG_MAP, "kubernetes", "apiVersion: v1\nkind: ConfigMap"),
        (b"\0\xff", "bytes", "00000000  00 ff"),
    ],
)
def test_a_value_is_shown_in_its_best_form(value: bytes, form: str, text: str) -> None:
    decoded = explore.decode(value)
    assert (decoded.form, decoded.text[: len(text)]) == (form, text)


def test_typed_text_is_checked_and_stored_as_typed() -> None:
    assert [explore.encode(" 10", form) for form in ("json", "yaml", "bytes")] == [b" 10", b" 10", b"\x10"]
    for form in ("json", "yaml", "bytes", "kubernetes"):
        with pytest.raises(Refused):
            explore.encode("{", form)
