"""Defines the limits that a cluster stores as ordinary keys, for members and for tools.

Each limit is one key, which names its kind and its prefix or user. The value is JSON:

    .pyetcd/limits/live-bytes//team-a/                 {"max": 100000000}
    .pyetcd/limits/written-bytes-per-second//team-a/   {"max": 1000000, "count_only": true}
    .pyetcd/limits/requests-per-second/alice           {"max": 500}

A dot sorts before `/`, the digits and the letters. So neither a usual prefix nor `--from-key` covers these
keys. This is a stored format: every later release must read it.
"""

from __future__ import annotations

import json
from enum import Enum
from typing import Final, NamedTuple

from pyetcd.base.gotext import INT64_MAX, quote
from pyetcd.proto.key_ranges import prefix_end

RESERVED: Final = b".pyetcd/limits/"
RESERVED_END: Final = prefix_end(RESERVED)
VALUE_BYTES_MAX: Final = 512  # which also bounds how deeply the JSON nests

_EXAMPLE: Final = '{"max": 1000} or {"max": 1000, "count_only": true}'


class LimitError(ValueError):
    """A key or a value that is no limit. The message says why."""


class Kind(Enum):
    """What a limit bounds. The value is its word in keys, metrics and messages."""

    LIVE_BYTES = "live-bytes"  # of the keys and values under a prefix
    WRITE_RATE = "written-bytes-per-second"  # of the puts under a prefix, through each member
    REQUEST_RATE = "requests-per-second"  # of a user, through each member


class Limit(NamedTuple):
    """One limit. With `count_only`, what exceeds it is counted, and not refused."""

    kind: Kind
    subject: bytes  # the prefix, or the user's name in UTF-8
    maximum: int
    count_only: bool = False

    @property
    def key(self) -> bytes:
        return b"%b%b/%b" % (RESERVED, self.kind.value.encode(), self.subject)

    @property
    def value(self) -> bytes:
        fields = {"max": self.maximum, "count_only": True} if self.count_only else {"max": self.maximum}
        return json.dumps(fields).encode()


def decode(key: bytes, value: bytes, lease: int = 0) -> Limit:
    """Return the limit that a key under RESERVED holds. Raise LimitError.

    `decode(limit.key, limit.value)` checks a limit that was built from other input.
    """
    kind, subject = _decode_key(key)
    if lease:
        raise LimitError("the key must have no lease, whose end would lift the limit")
    fields = _decode_object(value)
    maximum, count_only = fields.pop("max", None), fields.pop("count_only", False)
    if fields:
        raise LimitError(f"the value has the unknown field {quote(min(fields))}; write {_EXAMPLE}")
    if isinstance(maximum, bool) or not isinstance(maximum, int) or not 1 <= maximum <= INT64_MAX:
        raise LimitError('"max" must be a whole number of at least 1, without quotes or a unit')
    if not isinstance(count_only, bool):
        raise LimitError('"count_only" must be true or false')
    return Limit(kind, subject, maximum, count_only)


def _decode_key(key: bytes) -> tuple[Kind, bytes]:
    word, _, subject = key.removeprefix(RESERVED).partition(b"/")
    kind = next((kind for kind in Kind if kind.value.encode() == word), None)
    if kind is None or not key.startswith(RESERVED):
        words = ", ".join(f"{kind.value}/" for kind in Kind)
        raise LimitError(f"after {RESERVED.decode()} the key must go on with one of {words}")
    if not subject:
        raise LimitError(f"the key names no {'user' if kind is Kind.REQUEST_RATE else 'prefix'}")
    if kind is Kind.REQUEST_RATE and subject.decode(errors="replace").encode() != subject:
        raise LimitError("the user's name is not UTF-8")
    return kind, subject


def _decode_object(value: bytes) -> dict[str, object]:
    if len(value) > VALUE_BYTES_MAX:
        raise LimitError(f"the value is longer than {VALUE_BYTES_MAX} bytes; write {_EXAMPLE}")
    try:
        pairs = json.loads(value, object_pairs_hook=tuple)  # a dict would hide a repeated field
    except ValueError:
        pairs = None
    if not isinstance(pairs, tuple):
        raise LimitError(f"the value is not a JSON object such as {_EXAMPLE}")
    fields = dict(pairs)
    if len(fields) < len(pairs):
        raise LimitError("the value repeats a field")
    return fields
