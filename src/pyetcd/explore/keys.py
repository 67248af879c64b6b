"""Lists, counts and searches keys."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import groupby

from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.values import parse_key
from pyetcd.explore.work import Refused, Work

PAGE_SECONDS = 0.4  # this long after its first keys, a listing returns the entries that it has
START_BYTES = 200
_JSON_ESCAPES = re.compile(r'(?:\\u[0-9a-fA-F]{4}|\\["\\/])+')


@dataclass(frozen=True, slots=True)
class Entry:
    """A key with a value of `size` bytes, or a folder: a prefix that `count` keys share."""

    key: bytes
    is_folder: bool
    count: int
    size: int | None = None
    mod_revision: int = 0
    version: int = 0
    lease: int = 0

    @classmethod
    def of(cls, kv: KeyValue) -> Entry:
        return cls(kv.key, False, 1, len(kv.value), kv.mod_revision, kv.version, kv.lease)


@dataclass(frozen=True, slots=True)
class Page:
    """`next` starts the next page, or is None. `total` counts the keys under the prefix.

    `restricted` means that the user may read only parts of the prefix. `starts` has the first START_BYTES of
    each listed value, by key.
    """

    entries: list[Entry]
    next: bytes | None
    total: int
    revision: int
    restricted: bool
    starts: dict[bytes, bytes] = field(default_factory=dict, compare=False)


@dataclass(frozen=True, slots=True)
class Count:
    keys: int
    revision: int


def count_keys(client: Client, prefix: bytes = b"") -> Count:
    """Count the readable keys under a prefix."""
    cursor = Cursor(client, prefix, revision=0)
    return Count(cursor.total, cursor.revision)


def list_keys(
    client: Client, prefix: bytes = b"", *, separator: bytes = b"", start: bytes = b"", limit: int = 100
) -> Page:
    """Return up to `limit` entries in key order. With a `separator`, they form one level of a tree."""
    if limit < 1:
        raise Refused(f"the limit must be at least 1, not {limit}")

    def folder_of(kv: KeyValue) -> bytes:
        at = kv.key.find(separator, len(prefix)) if separator else -1
        return b"" if at < 0 else kv.key[: at + len(separator)]

    deadline = 0.0
    cursor = Cursor(client, prefix, start=start)
    entries: list[Entry] = []
    starts: dict[bytes, bytes] = {}
    for page in cursor.pages():
        for folder, group in groupby(page, folder_of):
            kvs = list(group)
            if not folder:
                entries += map(Entry.of, kvs)
                starts |= {kv.key: kv.value[:START_BYTES] for kv in kvs}
            elif kvs[-1] is page[-1] and cursor.position is not None:  # the folder may go on
                entries.append(Entry(folder, True, cursor.count(folder)))
                cursor.skip(folder)
            else:
                entries.append(Entry(folder, True, len(kvs)))
        deadline = deadline or time.monotonic() + PAGE_SECONDS
        if len(entries) > limit or (entries and time.monotonic() > deadline):
            break
    following = entries[limit].key if len(entries) > limit else cursor.position
    starts = {entry.key: starts[entry.key] for entry in entries[:limit] if not entry.is_folder}
    return Page(entries[:limit], following, cursor.total, cursor.revision, cursor.restricted, starts)


def search(
    client: Client, text: str, prefix: bytes = b"", *, in_values: bool = True, start: bytes = b""
) -> Work[list[Entry]]:
    """Find the keys whose name or value contains `text`, ignoring case. Each step has the new matches."""
    cursor, contains = Cursor(client, prefix, start=start), containing(text)
    for page in cursor.pages():
        found = [Entry.of(kv) for kv in page if contains(kv.key) or (in_values and contains(kv.value))]
        yield cursor.progress(found)


def containing(text: str) -> Callable[[bytes], bool]:
    """Return a test for whether a key or a value contains `text`, ignoring case.

    The text counts both as it is, and with the escapes of `key_text`. The data counts both as it is, and
    with JSON's escapes read, because that is how it is shown.
    """
    wanted = {text.casefold(), parse_key(text).decode("utf-8", "surrogateescape").casefold()}

    def contains(data: bytes) -> bool:
        stored = data.decode("utf-8", "surrogateescape")
        forms = {stored, _JSON_ESCAPES.sub(lambda match: json.loads(f'"{match[0]}"'), stored)}
        return any(each in form for form in map(str.casefold, forms) for each in wanted)

    return contains
