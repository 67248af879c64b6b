"""Splits a JSON value into tokens, as Go's protojson does.

`json_values` has already checked the grammar. This module finds the errors that only protojson reports:
invalid UTF-8 and unpaired surrogates.
"""

from __future__ import annotations

import json
import re
from codecs import getincrementaldecoder
from collections.abc import Generator
from typing import Final

NULL: Final = 0
BOOL: Final = 1
NUMBER: Final = 2
STRING: Final = 3
OPEN_OBJECT: Final = 4
CLOSE_OBJECT: Final = 5
OPEN_LIST: Final = 6
CLOSE_LIST: Final = 7
END: Final = 8

PROTO: Final = "proto: "
_BETWEEN: Final = re.compile(rb"[ \t\r\n,:]*")
_COLON: Final = re.compile(rb"[ \t\r\n]*:")
_QUOTE: Final = ord('"')
_STRING: Final = re.compile(rb'"(?:[^"\\]++|\\.){0,2000}+"', re.DOTALL)
_NUMBER: Final = re.compile(rb"[-+.0-9eE]+")
_BRACKETS: Final = {
    ord("{"): OPEN_OBJECT,
    ord("}"): CLOSE_OBJECT,
    ord("["): OPEN_LIST,
    ord("]"): CLOSE_LIST,
}
_WORDS: Final = {ord("n"): (NULL, 4), ord("t"): (BOOL, 4), ord("f"): (BOOL, 5)}
# These match a string up to its first unpaired surrogate; `_PAIRED_RUN` at most 128 KiB at a time.
_PIECES: Final = rb"\\[^u]|\\u(?![dD][89a-fA-F])[0-9a-fA-F]{4}|\\u[dD][89abAB]..\\u[dD][c-fC-F].."
_PAIRED: Final = re.compile(rb"(?:[^\\]++|" + _PIECES + rb")*+", re.DOTALL)
_PAIRED_RUN: Final = re.compile(rb"(?:[^\"\\]{1,64}+|" + _PIECES + rb"){0,2000}+", re.DOTALL)

_CONTROL: Final = {"\a": "\\a", "\b": "\\b", "\t": "\\t", "\n": "\\n", "\v": "\\v", "\f": "\\f", "\r": "\\r"}


class UnfitValue(Exception):
    """The value does not fit the message; the text is protojson's."""


class JsonReader:
    """Reads one value. `next` advances; `kind`, `start`, `end` and `raw` describe the current token."""

    __slots__ = ("_prepared", "end", "is_unfinished", "kind", "start", "text")

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.kind = END
        self.start = self.end = 0
        self.is_unfinished = False
        self._prepared: str | None = None  # the decoded string, if `finish` decoded it

    def next(self) -> int:
        """Advance to the next token and return its kind. For a string too long for one step, this sets
        `is_unfinished`, and the caller must run `finish` before using the token."""
        text = self.text
        self._prepared = None
        match = _BETWEEN.match(text, self.end)
        assert match is not None, "nothing is a match too"
        start = self.start = match.end()
        if start == len(text):
            self.end, self.kind = start, END
            return END
        byte = text[start]
        kind = _BRACKETS.get(byte)
        if kind is not None:
            self.end, self.kind = start + 1, kind
        elif byte == _QUOTE:
            self.kind = STRING
            self.end = _string_end(text, start)
            self.is_unfinished = self.end < 0
        elif byte in _WORDS:
            self.kind, length = _WORDS[byte]
            self.end = start + length
        else:
            match = _NUMBER.match(text, start)
            assert match is not None, "a value that has been looked at has nothing else in it"
            self.end, self.kind = match.end(), NUMBER
        return self.kind

    @property
    def raw(self) -> str:
        return self.text[self.start : self.end].decode("utf-8", "replace")

    @property
    def is_name(self) -> bool:
        """Whether the token is the name of a field."""
        return _COLON.match(self.text, self.end) is not None

    def string(self) -> str:
        """Return the decoded string, or raise UnfitValue if protojson would reject it. Call this for skipped
        strings too, so that they are validated."""
        if self._prepared is not None:
            return self._prepared
        raw = self.text[self.start : self.end]
        try:
            plain = raw.decode()
        except UnicodeDecodeError:
            raise self.syntax_error(self.start, "invalid UTF-8 in string") from None
        if "\\" not in plain:
            return plain[1:-1]
        match = _PAIRED.match(raw)
        assert match is not None, "nothing is a match too"
        if match.end() < len(raw):
            raise self._half_a_pair(self.start + match.end())
        text: str = json.loads(plain)
        return text

    def finish(self) -> Generator[None]:
        """Decode a long string in slices and find its end. Raises UnfitValue."""
        decoder = getincrementaldecoder("utf-8")()
        pieces: list[str] = []
        at = self.start + 1
        while True:
            match = _PAIRED_RUN.match(self.text, at)
            assert match is not None, "nothing is a match too"
            is_last = self.text[match.end()] == _QUOTE
            if match.end() == at and not is_last:
                raise self._half_a_pair(at)
            try:
                piece = decoder.decode(match[0], final=is_last)
            except UnicodeDecodeError:
                raise self.syntax_error(self.start, "invalid UTF-8 in string") from None
            pieces.append(json.loads(f'"{piece}"'))
            at = match.end()
            if is_last:
                break
            yield
        self._prepared = "".join(pieces)
        self.end = at + 1
        self.is_unfinished = False

    def _half_a_pair(self, at: int) -> UnfitValue:
        """Return the error for the unpaired surrogate escape at `at`."""
        following = self.text[at + 6 : at + 12]
        if len(following) < 6:
            return UnfitValue(PROTO + "unexpected EOF")
        return self.syntax_error(self.start, f"invalid escape code {_go_quoted(following)} in string")

    # Errors

    def error(self, at: int, text: str) -> UnfitValue:
        return UnfitValue(f"{PROTO}{self._position(at)}: {text}")

    def syntax_error(self, at: int, text: str) -> UnfitValue:
        return UnfitValue(f"{PROTO}syntax error {self._position(at)}: {text}")

    def unexpected(self) -> UnfitValue:
        return self.syntax_error(self.start, f"unexpected token {self.raw}")

    def _position(self, at: int) -> str:
        before = self.text[:at]
        line = before.count(b"\n")
        column = before[before.rfind(b"\n") + 1 :].decode("utf-8", "replace")
        return f"(line {line + 1}:{len(column) + 1})"


def _string_end(text: bytes, start: int) -> int:
    """Return the end of the string at `start`, or -1 if it is too long to scan in one step."""
    end = text.find(b'"', start + 1)
    if text.find(b"\\", start, end) < 0:  # the common case, and faster than any pattern
        return end + 1
    match = _STRING.match(text, start)
    return -1 if match is None else match.end()


def _go_quoted(text: bytes) -> str:
    """Quote a short piece of JSON as Go's %q does."""
    shown = []
    for char in text.decode("utf-8", "surrogateescape"):
        code = ord(char)
        if char in '"\\':
            shown.append("\\" + char)
        elif 0xDC80 <= code <= 0xDCFF:
            shown.append(f"\\x{code - 0xDC00:02x}")
        elif code < 0x20 or code == 0x7F:
            shown.append(_CONTROL.get(char, f"\\x{code:02x}"))
        else:
            shown.append(char)
    return '"' + "".join(shown) + '"'
