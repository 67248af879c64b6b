"""Reads keys and values from a file: JSON, YAML, `KEY=value` lines, or an export of etcd or Consul.

Nested mappings become paths. A list becomes one value in JSON, and null becomes an empty value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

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
from pyetcd.explore.files import consul_files, env_files, etcd_files
from pyetcd.explore.files.etcd_files import Entry
from pyetcd.explore.files.other_outputs import refuse_other_output
from pyetcd.explore.files.remarks import KEEP_ADVICE, Remarks
from pyetcd.explore.files.spool import Spool
from pyetcd.explore.values import key_text, utf8
from pyetcd.explore.work import Refused

FORMATS = ("etcd", "json", "yaml", "env")
IMPORT_BYTES_MAX = 16 << 20
IMPORT_KEYS_MAX = 100_000
_SUFFIXES = {"json": "json", "yaml": "yaml", "yml": "yaml", "env": "env"}
_LAST_PART_IN_HEX = re.compile(rb"/(-?[0-9a-f]{1,16})\Z")
_LEASE_DIGITS_MIN = 14  # of nearly every ID that a member chooses
_TOO_LARGE = "split it, or give `etcdctl import` an export in the format etcd, which may have any size"

_LOCK = "skipped {}: without its lease, a lock or an election would never be released"
_LIKE_LOCK = "check {}: if such a key belongs to a lock, delete it, or the lock is never released"
_LEASE_SKIPPED = "skipped {}, which had a lease; " + KEEP_ADVICE
_LEASE_LOST = "{} had a lease, but a key that an import creates never expires"

Pair = tuple[bytes, bytes]


@dataclass(frozen=True, slots=True)
class Imported:
    """`warnings` name keys that were skipped or lose their lease, and text that may be meant otherwise."""

    format: str
    items: dict[bytes, bytes]
    warnings: list[str] = field(default_factory=list, compare=False)
    has_leases: bool = field(default=False, compare=False)  # the file tells which keys had one


@dataclass(frozen=True, slots=True)
class _Choices:
    prefix: bytes
    strip_prefix: bytes
    skip_leased: bool


def check_format(format: str) -> None:
    if format not in FORMATS:
        raise Refused(f"unknown format {format!r}; choose one of {', '.join(FORMATS)}")


def format_of_name(name: str) -> str | None:
    """Return the format that a file name's suffix stands for, if any."""
    return _SUFFIXES.get(name.lower().rpartition(".")[2])


def parse_import(
    data: bytes,
    *,
    name: str = "",
    format: str | None = None,
    prefix: bytes = b"",
    separator: bytes = b"/",
    strip_prefix: bytes = b"",
    skip_leased: bool = True,
) -> Imported:
    """Parse a file. Remove `strip_prefix` from each key, and put `prefix` before it. Raises Refused.

    Without a `format`, the file's `name` or else its content decides. Keys that had a lease are skipped,
    because they would never expire. Without `skip_leased`, only those of locks and elections are.
    """
    if len(data) > IMPORT_BYTES_MAX:
        raise Refused(f"the file is larger than {IMPORT_BYTES_MAX >> 20} MiB; {_TOO_LARGE}")
    original = text_of(data)
    text = re.sub(r"\r\r?\n|\r", "\n", original)
    if not format and name.lower().endswith(".properties") and guess_format(text) != "json":
        env_files.check_properties(text)
        format = "env"
    named = format or format_of_name(name)
    chosen = named or guess_format(text)
    check_format(chosen)
    if chosen == "env" and env_files.ends_lines_with_lf(original):
        text = original
    if chosen == "env" and not named:
        env_files.check_names(text)
    choices = _Choices(prefix, strip_prefix, skip_leased)
    try:
        return _parse(text, chosen, separator, choices, with_lines=False)
    except LineUnknown:
        return _parse(text, chosen, separator, choices, with_lines=True)


def stream_import(
    start: bytes,
    rest: Iterable[bytes],
    items: Spool,
    *,
    prefix: bytes,
    strip_prefix: bytes,
    skip_leased: bool,
) -> list[str]:
    """Read a file of any size into `items`, as `parse_import` would, and return the warnings.

    `can_stream` must have accepted its `start`. Raises Refused.
    """
    warnings: list[str] = []
    entries = etcd_files.streamed_entries(start, rest, warnings)
    _collect(_selected(entries, _Choices(prefix, strip_prefix, skip_leased), warnings), items)
    return warnings


def _parse(text: str, format: str, separator: bytes, choices: _Choices, *, with_lines: bool) -> Imported:
    warnings: list[str] = []
    has_leases = False
    entries: Iterable[Entry]
    if format == "env":
        entries = (Entry(key, utf8(key), utf8(value)) for key, value in env_files.parse(text, warnings))
    else:
        trees = _documents(text, guess_format(text) if format == "etcd" else format, with_lines)
        if format != "etcd" and trees and all(map(consul_files.is_export, trees)):
            has_leases = consul_files.tells_sessions(trees)
            warnings += [] if has_leases else [consul_files.NO_SESSIONS]
            entries = consul_files.entries(trees)
        elif any(map(etcd_files.is_export, mappings := _mappings(trees))) or format == "etcd":
            format, has_leases = "etcd", True
            entries = (entry for tree in mappings for entry in etcd_files.parsed_entries(tree, warnings))
        else:
            entries = (entry for tree in mappings for entry in _flattened(tree, b"", separator, 0))
    items: dict[bytes, bytes] = {}
    _collect(_limited(_selected(entries, choices, warnings)), items)
    return Imported(format, items, warnings, has_leases)


def _documents(text: str, syntax: str, with_lines: bool) -> list[Tree]:
    """Parse the documents that are not empty. Raise Refused for an output of etcd that is no export."""
    try:
        if syntax == "json":
            trees = [parse_json(text, with_lines=with_lines)]
        else:
            trees = parse_yaml(text, with_lines=with_lines)
    except Refused:
        first_line = None
        with suppress(Refused):  # a watch writes one document on each line
            first_line = parse_json(text.lstrip().partition("\n")[0])
        _refuse_unless_export(first_line)
        raise
    for tree in trees:
        _refuse_unless_export(tree)
    return [tree for tree in trees if tree is not None]


def _refuse_unless_export(tree: Tree) -> None:
    if not (consul_files.is_export(tree) or (isinstance(tree, dict) and etcd_files.is_export(tree))):
        refuse_other_output(tree)


def _mappings(trees: list[Tree]) -> list[dict[str, Tree]]:
    mappings = [tree for tree in trees if isinstance(tree, dict)]
    if len(mappings) < len(trees):
        raise Refused("the file must map keys to values, but it holds a list or plain text")
    return mappings


def text_of(data: bytes) -> str:
    """Decode a file as editors save it. Raise Refused if it is empty, or not text."""
    try:
        text = data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise Refused(f"line {line} is not {error.encoding.upper()} text; save the file as UTF-8") from None
    if "\0" in text:
        raise Refused("the file is binary, not text")
    text = text.lstrip("\ufeff").removesuffix("\x1a")
    if not text.strip():
        raise Refused("the file is empty")
    return text


def guess_format(text: str) -> str:
    """Return the format that a text's beginning suggests. An export in the format etcd counts as JSON."""
    if text.lstrip().startswith(("{", "[", "// ", "/*")):
        return "json"
    name = env_files.NAME.match(text, env_files.skip_comments(text))
    return "env" if name and (name[0].startswith("export ") or not name[1].endswith(":")) else "yaml"


def _flattened(mapping: dict[str, Tree], path: bytes, separator: bytes, depth: int) -> Iterator[Entry]:
    if depth > DEPTH_MAX:
        raise Refused(TOO_DEEP)
    for name, tree in mapping.items():
        key = path + _encoded(name, name)
        if isinstance(tree, dict) and tree:
            yield from _flattened(tree, key.removesuffix(separator) + separator, separator, depth + 1)
        elif tree is None:
            yield Entry(name, key, b"")
        else:
            yield Entry(name, key, _encoded(name, tree))


def _encoded(name: str, tree: Tree) -> bytes:
    """Return the bytes for a part of the entry `name`."""
    try:
        return utf8(tree if isinstance(tree, str) else to_json(tree))
    except Refused as error:
        raise refusal(name, str(error)) from None


def _selected(entries: Iterable[Entry], choices: _Choices, warnings: list[str]) -> Iterator[Entry]:
    """Yield the entries to import, with their new keys."""
    remarks = Remarks()
    is_empty = True
    for entry in entries:
        is_empty = False
        if remark := _lease_remark(entry, choices.skip_leased):
            remarks.add(remark, entry.key)
        if remark not in (_LOCK, _LEASE_SKIPPED):
            yield entry._replace(key=_new_key(entry, choices))
    if is_empty:
        raise Refused("the file has no keys")
    warnings += remarks.warnings()


def _lease_remark(entry: Entry, skip_leased: bool) -> str | None:
    """Judge by the lease. Locks and elections name their keys after it."""
    if entry.lease == 0:
        return None
    named = _LAST_PART_IN_HEX.search(entry.key)
    if entry.lease is None:
        return _LIKE_LOCK if named and len(named[1]) >= _LEASE_DIGITS_MIN and not entry.value else None
    if named and float(int(named[1], 16)) == entry.lease:
        return _LOCK
    return _LEASE_SKIPPED if skip_leased else _LEASE_LOST


def _new_key(entry: Entry, choices: _Choices) -> bytes:
    if not entry.key.startswith(choices.strip_prefix):
        problem = f"the key {key_text(entry.key)} does not start with {key_text(choices.strip_prefix)}"
        raise refusal(entry.name, problem)
    key = choices.prefix + entry.key.removeprefix(choices.strip_prefix)
    if not key:
        raise refusal(entry.name, "this would be an empty key; add a prefix")
    return key


def _limited(entries: Iterable[Entry]) -> Iterator[Entry]:
    keys: set[bytes] = set()
    size = 0
    for entry in entries:
        keys.add(entry.key)
        size += len(entry.key) + len(entry.value)
        if len(keys) > IMPORT_KEYS_MAX or size > IMPORT_BYTES_MAX:
            limits = f"{IMPORT_KEYS_MAX} keys or {IMPORT_BYTES_MAX >> 20} MiB"
            raise Refused(f"the file holds more than {limits}; {_TOO_LARGE}")
        yield entry


def _collect(entries: Iterable[Entry], items: dict[bytes, bytes] | Spool) -> None:
    for name, key, value, _ in entries:
        if items.setdefault(key, value) != value:
            raise refusal(name, f"the key {key_text(key)} appears twice, with different values")
