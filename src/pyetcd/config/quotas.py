"""Parses the list `--prefix-quota`, whose items are PREFIX=SIZE.

Blanks around an item and its `=` are dropped, and a prefix that looks like a slip is refused. A prefix in
double quotes, with Go's escapes, is taken as it is.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from pyetcd.base.gotext import GoValueError, quote, unquote
from pyetcd.base.prefix_slips import slip_in

QUOTAS_FORM: Final = "PREFIX=SIZE, such as /logs/=100MB"

_ITEM: Final = r'\s*(?:"(?:[^"\\]|\\.)*")?[^,]*'
_SLIPS: Final = (  # those of the list's own syntax: (pattern in a prefix without quotes, what is wrong)
    (
        r"(?is)=.*[\s;|&]|=[0-9.]+(%|[kmgt]i?b?|b)(?![a-z0-9])",
        "looks like several quotas: separate them by commas, as in /a/=1MB,/b/=2MB",
    ),
    (r"^(?:-\s|-*prefix-quota[=:\s])", f"begins with a list's dash or the flag's name: write {QUOTAS_FORM}"),
    (r"=$", "has a stray = beside its prefix"),
)


def split_list(text: str) -> tuple[str, ...]:
    """Split at commas, except within quotes that begin an item. Drop outer blanks and empty items."""
    return tuple(filter(None, (item.strip() for item in re.findall(_ITEM, text))))


def with_flag(earlier: Sequence[str], text: str) -> tuple[str, ...]:
    """Add the items of a repeated flag. They replace earlier ones for the same prefix."""
    items = split_list(text)
    prefixes = {_sides(item)[0] for item in items} - {""}
    return (*(item for item in earlier if _sides(item)[0] not in prefixes), *items)


def from_file(value: object) -> tuple[str, ...]:
    """Return the items of a YAML string or list of strings. Raise GoValueError."""
    if isinstance(value, str):
        return split_list(value)
    if not isinstance(value, list) or not all(isinstance(text, str) for text in value):
        raise GoValueError(f"not a list of {QUOTAS_FORM}")
    items: list[str] = []
    for text in value:
        is_single = text.count("=") == 1 and "," not in _sides(text)[1]  # then its prefix may have commas
        items += [text.strip()] if is_single else split_list(text)
    return tuple(items)


def parse_quota(item: str) -> tuple[bytes, str]:
    """Return an item's prefix, and the text of its size. Raise GoValueError with a predicate of the item."""
    written, size = _sides(item)
    prefix = _unquoted(written) if written.startswith('"') else _plain(written)
    if not prefix:
        raise GoValueError(f"is not {QUOTAS_FORM}")
    return prefix.encode("utf-8", "surrogateescape"), size


def _sides(item: str) -> tuple[str, str]:
    prefix, _, size = item.rpartition("=")
    return prefix.strip(), size.strip()


def _unquoted(written: str) -> str:
    try:
        prefix, rest = unquote(written)
    except GoValueError:
        prefix, rest = "", written
    if rest:
        raise GoValueError('is not "PREFIX"=SIZE: quote only the prefix, and separate quotas by commas')
    return prefix


def _plain(prefix: str) -> str:
    if slip := next((slip for pattern, slip in _SLIPS if re.search(pattern, prefix)), slip_in(prefix)):
        raise GoValueError(f"{slip}. If the keys really begin so, write {quote(prefix)}=SIZE")
    return prefix
