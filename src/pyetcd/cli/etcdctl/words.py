"""Splits the input lines of `txn` and interactive `watch` into words, as Go's etcdctl does."""

from __future__ import annotations

import re

from pyetcd.base import gotext
from pyetcd.cli.exits import INVALID_INPUT, Exit

_WORD = re.compile(r"""\"(?:[^"\\]|\\.)*"|'[^']*'|[^'"\s]\S*[^'"\s]?""", re.ASCII)


def split(line: str) -> list[str]:
    """Return the words without their quotes. Double-quoted words may contain Go's escapes."""
    if _WORD.sub("", line).strip():
        raise Exit(INVALID_INPUT, f"a quote is not closed: {line}")
    return [_plain(word) for word in _WORD.findall(line)]


def _plain(word: str) -> str:
    if word[0] == "'":
        return word[1:-1]
    if word[0] != '"':
        return word
    try:
        return gotext.unquote(word)[0]
    except gotext.GoValueError as error:
        raise Exit(INVALID_INPUT, str(error)) from None
