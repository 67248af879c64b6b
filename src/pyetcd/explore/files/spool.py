"""Keeps the values of a large import in a temporary file, between their check and their writing.

The input itself is read only once: it may be a pipe, or change after the check.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from tempfile import SpooledTemporaryFile

from pyetcd.base.gotext import os_error
from pyetcd.explore.work import Refused

MEMORY_BYTES = 20 << 20  # a smaller import needs no writable directory
_LENGTH_BYTES = 4


class Spool(Mapping[bytes, bytes]):
    """A mapping that holds only its keys in memory. Its file has no name, so no crash leaves it behind."""

    def __init__(self) -> None:
        self._file = SpooledTemporaryFile(MEMORY_BYTES)  # noqa: SIM115
        self._offsets: dict[bytes, int] = {}

    def setdefault(self, key: bytes, value: bytes) -> bytes:
        """Add a key unless it is present, and return its value. Raises Refused."""
        if key in self._offsets:
            return self[key]
        try:
            self._offsets[key] = self._file.seek(0, os.SEEK_END)
            self._file.write(len(value).to_bytes(_LENGTH_BYTES) + value)
            self._file.flush()
        except OSError as error:
            raise Refused(
                f"cannot keep the values in a temporary file: {os_error(error)}; set TMPDIR elsewhere"
            ) from None
        return value

    def __getitem__(self, key: bytes) -> bytes:
        self._file.seek(self._offsets[key])
        return self._file.read(int.from_bytes(self._file.read(_LENGTH_BYTES)))

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._offsets)

    def __len__(self) -> int:
        return len(self._offsets)

    def close(self) -> None:
        with suppress(OSError):  # closing repeats a failed write, which has been reported
            self._file.close()
