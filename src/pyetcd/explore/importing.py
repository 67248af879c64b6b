"""Reads keys and values from a file: JSON, YAML, `KEY=value` lines, or the output of `etcdctl get -w json`.

Nested mappings become paths. A list becomes one value in JSON, and null becomes an empty value.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from pyetcd.decoding.charsets import encoding_of
from pyetcd.explore import env_files
from pyetcd.explore.documents import (
    DEPTH_MAX,
    TOO_DEEP,
    LineUnknown,
    Tree,
    parse_json,
    parse_yaml,
    refusal,
    to_json,
)
from pyetcd.explore.values import key_text, utf8
from pyetcd.explore.work import Refused

FORMATS = ("etcd", "json", "yaml", "env")
IMPORT_BYTES_MAX = 16 << 20
IMPORT_KEYS_MAX = 100_000
_SUFFIXES = {"json": "json", "yaml": "yaml", "yml": "yaml", "env": "env"}

Pair = tuple[bytes, bytes]
_Entry = tuple[str, Pair]  # with its name in the file, which may know its line


@dataclass(frozen=True, slots=True)
class Imported:
    format: str
    items: dict[bytes, bytes]


def check_format(format: str) -> None:
    if format not in FORMATS:
        raise Refused(f"unknown format {format!r}; choose one of {', '.join(FORMATS)}")


def format_of_name(name: str) -> str | None:
    """Return the format that a file name's suffix stands for, if any."""
    return _SUFFIXES.get(name.lower().rpartition(".")[2])


def parse_import(
    data: bytes, *, name: str = "", format: str | None = None, prefix: bytes = b"", separator: bytes = b"/"
) -> Imported:
    """Parse a file, and put `prefix` before each key. Raises Refused.

    Without a `format`, the file's `name` or else its content decides.
    """
    if len(data) > IMPORT_BYTES_MAX:
        raise Refused(f"the file is larger than {IMPORT_BYTES_MAX >> 20} MiB; split it")
    text = _text(data)
    chosen = format or format_of_name(name) or _guess(text)
    check_format(chosen)
    if chosen == "env":
        pairs = ((key, (utf8(key), utf8(value))) for key, value in env_files.parse(text))
        return Imported(chosen, _collected(pairs, prefix))
    try:
        return _parse_mappings(text, chosen, prefix, separator, with_lines=False)
    except LineUnknown:
        return _parse_mappings(text, chosen, prefix, separator, with_lines=True)


def _parse_mappings(text: str, chosen: str, prefix: bytes, separator: bytes, *, with_lines: bool) -> Imported:
    syntax = _guess(text) if chosen == "etcd" else chosen
    if syntax == "json":
        trees = [parse_json(text, with_lines=with_lines)]
    else:
        trees = parse_yaml(text, with_lines=with_lines)
    mappings = [tree for tree in trees if isinstance(tree, dict)]
    if len(mappings) + trees.count(None) < len(trees):
        raise Refused("the file must map keys to values, but it holds a list or plain text")
    if chosen == "etcd" or all(map(_is_export, mappings)):
        return Imported("etcd", _collected((pair for tree in mappings for pair in _records(tree)), prefix))
    pairs = (pair for tree in mappings for pair in _flattened(tree, b"", separator, 0))
    return Imported(chosen, _collected(pairs, prefix))


def _text(data: bytes) -> str:
    encoding = encoding_of(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise Refused(f"line {line} is not {encoding.upper()} text; save the file as UTF-8") from None
    if "\0" in text:
        raise Refused("the file is binary, not text")
    text = re.sub(r"\r\r?\n|\r", "\n", text).lstrip("\ufeff").removesuffix("\x1a")
    if not text.strip():
        raise Refused("the file is empty")
    return text


def _guess(text: str) -> str:
    if text.lstrip().startswith(("{", "[", "// ", "/*")):
        return "json"
    name = env_files.NAME.match(text, env_files.skip_comments(text))
    return "env" if name and not name[1].endswith(":") else "yaml"


def _is_export(tree: dict[str, Tree]) -> bool:
    header = tree.get("header")
    has_header = isinstance(header, dict) and "revision" in header
    only_its_fields = tree.keys() <= {"header", "kvs", "more", "count"}
    return only_its_fields and (has_header or isinstance(tree.get("kvs"), list))


def _records(export: dict[str, Tree]) -> Iterator[_Entry]:
    records = export.get("kvs", [])
    if not _is_export(export) or not isinstance(records, list):
        raise Refused("the file is not the output of `etcdctl get -w json`")
    for number, record in enumerate(records, 1):
        fields = record if isinstance(record, dict) else {}
        key, value = _base64(fields.get("key")), _base64(fields.get("value", ""))
        name = next(iter(fields), "")  # where the record begins
        if key is None or value is None:
            field = "key" if key is None else "value"
            raise refusal(name, f"the {field} in record {number} of kvs is not base64")
        yield name, (key, value)


def _base64(field: Tree) -> bytes | None:
    with suppress(ValueError):
        if isinstance(field, str):
            return b64decode(field, validate=True)
    return None


def _flattened(mapping: dict[str, Tree], path: bytes, separator: bytes, depth: int) -> Iterator[_Entry]:
    if depth > DEPTH_MAX:
        raise Refused(TOO_DEEP)
    for name, tree in mapping.items():
        key = path + _encoded(name, name)
        if isinstance(tree, dict) and tree:
            yield from _flattened(tree, key.removesuffix(separator) + separator, separator, depth + 1)
        elif tree is None:
            yield name, (key, b"")
        else:
            yield name, (key, _encoded(name, tree))


def _encoded(name: str, tree: Tree) -> bytes:
    """Return the bytes for a part of the entry `name`."""
    try:
        return utf8(tree if isinstance(tree, str) else to_json(tree))
    except Refused as error:
        raise refusal(name, str(error)) from None


def _collected(entries: Iterable[_Entry], prefix: bytes) -> dict[bytes, bytes]:
    items: dict[bytes, bytes] = {}
    size = 0
    for name, (path, value) in entries:
        key = prefix + path
        size += len(key) + len(value)
        if not key:
            raise refusal(name, "the file has an empty key")
        if items.setdefault(key, value) != value:
            raise refusal(name, f"the key {key_text(key)} appears twice, with different values")
        if len(items) > IMPORT_KEYS_MAX or size > IMPORT_BYTES_MAX:
            limits = f"{IMPORT_KEYS_MAX} keys or {IMPORT_BYTES_MAX >> 20} MiB"
            raise Refused(f"the file holds more than {limits}; split it")
    if not items:
        raise Refused("the file has no keys")
    return items
