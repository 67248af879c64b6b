"""Reads and writes `KEY=value` lines, quoted as in `.env` files. Variables are never expanded."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pyetcd.explore.documents import Name
from pyetcd.explore.work import Refused

_BLANKS = re.compile(r"(?:[\s\ufeff]+|#.*)*+")
NAME = re.compile(r"(?:export[ \t]+)?([^\s=\"']++)[^\S\n]*=")
_VALUE = re.compile(
    r"""
    [ \t]*+ (?: '(?P<single>[^']*+)' | "(?P<double>(?:[^"\\]|\\[\s\S])*+)" ) [^\S\n]*+ (?:\#.*)? $
    | (?![ \t]*+["']) (?P<bare>.*)
    """,
    re.VERBOSE | re.MULTILINE,
)
_SAFE = re.compile(r"[\w./:@+,%-]+")  # means nothing to a shell
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$", "`": "`"}
_ESCAPES = str.maketrans({rune: "\\" + letter for letter, rune in _ESCAPED.items()})


def skip_comments(text: str, at: int = 0) -> int:
    """Return the position of the next character that is neither blank nor in a comment."""
    blanks = _BLANKS.match(text, at)
    return blanks.end() if blanks else at


def parse(text: str) -> Iterator[tuple[str, str]]:
    """Yield names and values. Lines must end with LF. Raises Refused."""
    at = counted_to = 0
    number = 1
    while (at := skip_comments(text, at)) < len(text):
        number += text.count("\n", counted_to, at)
        counted_to = at
        name = NAME.match(text, at)
        value = _VALUE.match(text, name.end()) if name else None
        if not name or not value:
            problem = "has an unclosed quote, or text after the closing one" if name else "is not KEY=value"
            raise Refused(f"line {number} {problem}")
        key = Name.at(number, name[1])
        if value["double"] is not None:
            yield key, re.sub(r"\\(.)", lambda match: _ESCAPED.get(match[1], match[0]), value["double"])
        elif value["single"] is not None:
            yield key, value["single"]
        else:
            yield key, re.split(r"[ \t]#", value["bare"])[0].strip()
        at = value.end()


def line(name: str, value: str) -> str:
    """Raise Refused if the format cannot hold the name."""
    if not _SAFE.fullmatch(name):
        raise Refused(f"the key {name!r} does not fit into a KEY=value line; choose another format")
    return f"{name}={value}\n" if _SAFE.fullmatch(value) else f'{name}="{value.translate(_ESCAPES)}"\n'
