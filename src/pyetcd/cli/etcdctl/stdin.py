"""Reads lines of text from standard input, in the encodings that editors and Windows shells write.

Transactions, passwords and interactive watches are read here. The value of a `put` is not, because it is
bytes. Bytes that are invalid in UTF-8 pass through as surrogates.

The reader never waits for more than the line that it returns, because a person or a program may be waiting
for the next prompt.
"""

from __future__ import annotations

import codecs
import os
import stat
from json import detect_encoding

from pyetcd.cli.exits import INVALID_INPUT, Exit

CHUNK_BYTES = 1 << 16


class LineReader:
    """Decodes the lines of a file descriptor. `number` counts the lines returned so far."""

    def __init__(self, fd: int) -> None:
        self.number = 0
        self._fd = fd
        self._decoder: codecs.IncrementalDecoder | None = None
        self._text = ""

    @property
    def is_terminal(self) -> bool:
        return os.isatty(self._fd)

    @property
    def is_file(self) -> bool:
        return stat.S_ISREG(os.fstat(self._fd).st_mode)

    def read_line(self) -> str:
        """Return the next line with its newline, if it has one, or "" at the end. Raises Exit."""
        while "\n" not in self._text and self._fill():
            pass
        if not self.number and "\n" not in self._text:  # the whole input has no LF, so CR ends its lines
            self._text = self._text.replace("\r", "\n")
        line, newline, self._text = self._text.partition("\n")
        self.number += bool(line or newline)
        # Files that were concatenated have byte order marks on later lines too.
        return line.lstrip("\ufeff") + newline

    def peek_word(self) -> str:
        """Return the next word without consuming it, or "" if there is none. Does not wait for a pipe."""
        while self.is_file and "\n" not in self._text.lstrip() and self._fill():
            pass
        words = self._text.split(maxsplit=1)
        return words[0] if words else ""

    def _fill(self) -> bool:
        """Decode more input into the buffer. Return False at the end of the input."""
        data = os.read(self._fd, CHUNK_BYTES)
        if self._decoder is None:
            while 0 < len(data) < 4 and b"\n" not in data and (more := os.read(self._fd, CHUNK_BYTES)):
                data += more
            encoding = detect_encoding(data)
            errors = "surrogateescape" if encoding.startswith("utf-8") else "strict"
            self._decoder = codecs.getincrementaldecoder(encoding)(errors)
        try:
            self._text += self._decoder.decode(data, final=not data)
        except UnicodeDecodeError as error:
            problem = f"standard input begins as {error.encoding.upper()} but is damaged ({error.reason})"
            raise Exit(INVALID_INPUT, f"{problem}: save it as UTF-8") from None
        return bool(data)


STDIN = LineReader(0)  # shared, because a password and a transaction may come from the same input
