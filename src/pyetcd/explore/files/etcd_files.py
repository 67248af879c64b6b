"""Reads the format `etcd`, which `export` and `etcdctl get -w json` write.

A file that begins as theirs do is read record by record. A record holds only numbers and base64, so it ends
at the next closing brace. Other spellings, such as that of `-w yaml`, are parsed as a whole.
"""

from __future__ import annotations

import codecs
import json
import re
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from pyetcd.explore.documents import TOO_DEEP, Name, Tree, json_problem, refusal, unique_mapping
from pyetcd.explore.work import Refused

RECORD_BYTES_MAX = 128 << 20
_OPENING_BYTES = 4096
_OPENING = re.compile(r'[\s\ufeff]*\{\s*"header"\s*:\s*\{[^{}]*"revision"[^{}]*\}\s*,\s*"kvs"\s*:\s*\[')
_DECODER = json.JSONDecoder(parse_int=str, parse_float=str, object_pairs_hook=unique_mapping)
_FIELD = re.compile(r"key|value|lease|version|(create|mod)(_r|R)evision")
_NO_EXPORT = "the file is not the output of `etcdctl get -w json`"


class Entry(NamedTuple):
    """A key in a file of any format. Its `name` there may know its line.

    `lease` is None if the format has no leases. It is a float, because jq and JavaScript round IDs to one.
    """

    name: str
    key: bytes
    value: bytes
    lease: float | None = None


def is_export(tree: dict[str, Tree]) -> bool:
    header = tree.get("header")
    has_header = isinstance(header, dict) and "revision" in header
    only_its_fields = tree.keys() <= {"header", "kvs", "more", "count"}
    return only_its_fields and (has_header or isinstance(tree.get("kvs"), list))


def parsed_entries(export: dict[str, Tree], warnings: list[str]) -> Iterator[Entry]:
    """Yield the entries of a parsed document. Raises Refused."""
    records = export.get("kvs", [])
    if not is_export(export) or not isinstance(records, list):
        raise Refused(_NO_EXPORT)
    mappings = (record if isinstance(record, dict) else {} for record in records)
    yield from _entries(((next(iter(fields), ""), fields) for fields in mappings), export, warnings)


def can_stream(start: bytes) -> bool:
    """Return whether `streamed_entries` reads a file that begins with these bytes."""
    return bool(_OPENING.match(start[:_OPENING_BYTES].decode(json.detect_encoding(start), "replace")))


def streamed_entries(start: bytes, rest: Iterable[bytes], warnings: list[str]) -> Iterator[Entry]:
    """Yield the entries while the file is read. Raises Refused, which may be after the last entry."""
    export: dict[str, Tree] = {}
    texts = codecs.iterdecode(chain([start], rest), json.detect_encoding(start), "replace")
    yield from _entries(_records(texts, export), export, warnings)


def _records(texts: Iterator[str], export: dict[str, Tree]) -> Iterator[tuple[str, dict[str, Tree]]]:
    """Yield each record of `kvs` with its line. Then add the document's other fields to `export`."""
    opening, _, text = next(texts).lstrip("\ufeff").partition("[")
    export |= _object(opening + "[]}", 1)
    pieces = _pieces(chain([text], texts), opening.count("\n") + 1)
    for line, piece in pieces:
        if not piece.endswith("}"):
            raise Refused(f"line {line}: the file is cut off")
        if piece.startswith("]"):
            export |= _object('{"kvs":[' + piece, line)
            if not is_export(export):
                raise Refused(f"line {line}: {_NO_EXPORT}")
            break
        yield Name.at(line, ""), _object(piece, line)
    line, piece = next(pieces)
    if piece.removesuffix("\x1a"):
        raise Refused(f"line {line}: the export has ended, but {piece[:20]!r} follows")


def _pieces(texts: Iterable[str], line: int) -> Iterator[tuple[int, str]]:
    """Split after each closing brace. Yield lines and pieces, without leading commas and blanks."""
    pending = ""
    for text in texts:
        *ends, rest = text.split("}")
        for end in ends:
            piece, pending = pending + end + "}", ""
            yield _trimmed(line, piece)
            line += piece.count("\n")
        pending += rest
        if len(pending) > RECORD_BYTES_MAX:
            raise Refused(f"line {line}: the next record is larger than {RECORD_BYTES_MAX >> 20} MiB")
    yield _trimmed(line, pending)


def _trimmed(line: int, piece: str) -> tuple[int, str]:
    trimmed = piece.lstrip(", \t\r\n")
    return line + piece.count("\n", 0, len(piece) - len(trimmed)), trimmed


def _object(text: str, line: int) -> dict[str, Tree]:
    """Parse JSON that begins in `line`, and ends with a brace."""
    try:
        fields: dict[str, Tree] = _DECODER.decode(text)
    except json.JSONDecodeError as error:
        raise Refused(f"invalid JSON in line {line + error.lineno - 1}: {json_problem(error)}") from None
    except Refused as error:
        raise Refused(f"line {line}: {error}") from None
    except RecursionError:
        raise Refused(TOO_DEEP) from None
    return fields


def _entries(
    records: Iterable[tuple[str, dict[str, Tree]]], export: dict[str, Tree], warnings: list[str]
) -> Iterator[Entry]:
    """Decode the records, and then judge them together with the other fields of the `export`."""
    first, has_values = None, False
    for number, (name, fields) in enumerate(records, 1):
        entry = _entry(name, number, fields)
        first = first or entry
        has_values |= "value" in fields
        yield entry
    header = export.get("header")
    is_from_export = isinstance(header, dict) and header.keys() == {"revision"}  # `get` also writes IDs
    if first and not has_values and not is_from_export:
        raise refusal(
            first.name,
            "no record has a value, as in the output of `get --keys-only`; "
            'if all values are meant to be empty, add "value":"" to one record',
        )
    if export.get("more") in (True, "true"):
        warnings.append("the file holds only the first keys of a range, as after `get --limit`")


def _entry(name: str, number: int, fields: dict[str, Tree]) -> Entry:
    key, value = from_base64(fields.get("key")), from_base64(fields.get("value", ""))
    if key is None or value is None:
        raise refusal(
            name, f"the {'key' if key is None else 'value'} in record {number} of kvs is not base64"
        )
    if "value" not in fields and (unknown := [field for field in fields if not _FIELD.fullmatch(field)]):
        raise refusal(name, f"record {number} of kvs has no value, but the unknown field {unknown[0]!r}")
    try:
        return Entry(name, key, value, float(str(fields.get("lease") or 0)))
    except ValueError:
        raise refusal(name, f"the lease in record {number} of kvs is not a number") from None


def from_base64(field: Tree) -> bytes | None:
    with suppress(ValueError):
        if isinstance(field, str):
            return b64decode(field, validate=True)
    return None
