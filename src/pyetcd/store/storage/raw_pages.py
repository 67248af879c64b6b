"""Reads and writes single database pages in the way that bbolt's tools do.

Pages are located with the first meta page, whether or not it is valid. Nothing else in the file is trusted,
and no lock is taken. `inspection` interprets whole databases.

Error messages match those of bbolt's tools, because users search for them.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

from pyetcd._native import fnv64a
from pyetcd.store.storage.bolt import meta as metas
from pyetcd.store.storage.bolt import page
from pyetcd.store.storage.files import Files

FIRST_BYTES: Final = 4096  # a shorter file is refused
META_BYTES: Final = 1024  # the part of a meta page that is read and written; it covers all fields
SMALLEST_PAGE: Final = page.HEADER_SIZE + 64
LARGEST_OFFSET: Final = (1 << 63) - 1
_MASK: Final = (1 << 64) - 1
_META: Final = struct.Struct("<IIIIQQQQQQ")
_META_END: Final = page.HEADER_SIZE + _META.size


class Unreadable(Exception):
    """A page is missing, or its header is invalid."""


@dataclass(slots=True)
class RawMeta:
    """The unvalidated fields of a meta page. Sizes are in bytes, and locations are page numbers."""

    magic: int
    version: int
    page_size: int
    flags: int
    root: int
    sequence: int
    freelist: int
    high_water: int
    txid: int
    checksum: int

    @classmethod
    def of(cls, data: bytes | bytearray) -> RawMeta:
        """Decode the start of a meta page."""
        return cls(*_META.unpack_from(data, page.HEADER_SIZE))

    def put(self, data: bytearray) -> None:
        """Write the fields and a matching checksum into the start of a meta page.

        The seal, which ties the page to the page checksums, becomes invalid and is removed.
        """
        fields = (self.magic, self.version, self.page_size, self.flags, self.root, self.sequence)
        _META.pack_into(data, page.HEADER_SIZE, *fields, self.freelist, self.high_water, self.txid, 0)
        self.checksum = self.sum_of(data)
        data[_META_END - 8 : _META_END] = self.checksum.to_bytes(8, "little")
        unseal(data)

    @staticmethod
    def sum_of(data: bytes | bytearray) -> int:
        """The checksum that belongs to a page's fields."""
        return fnv64a(bytes(data[page.HEADER_SIZE : _META_END - 8]))

    def problem(self, data: bytes | bytearray) -> str:
        """Return why the page in `data` is invalid, or an empty string if it is valid."""
        if self.magic != metas.MAGIC:
            return "invalid database"
        if self.version != metas.VERSION:
            return "version mismatch"
        return "" if self.checksum == self.sum_of(data) else "checksum error"


def unseal(data: bytearray) -> None:
    """Remove the seal that ties a meta page to the page checksums. Pages written by Go are unchanged."""
    found = metas.decode(bytes(data[: metas.SIZE]))
    if not isinstance(found, str) and found.seal is not None:
        data[_META_END : metas.SIZE] = bytes(metas.SIZE - _META_END)


class RawPages:
    """An open database file. The caller must close it.

    Methods raise OSError for a system failure, and Unreadable for invalid content.
    """

    def __init__(self, files: Files, path: str, *, write: bool = False) -> None:
        self.path = path
        self._files = files
        self._fd = files.open(path, write=write)

    def close(self) -> None:
        self._files.close(self._fd)

    def sizes(self) -> tuple[int, int]:
        """Page size and high water mark, from the first meta page."""
        first = self._files.pread(self._fd, FIRST_BYTES, 0)
        if len(first) < FIRST_BYTES:
            raise Unreadable("unexpected EOF" if first else "EOF")
        found = RawMeta.of(first)
        if found.magic != metas.MAGIC:
            raise Unreadable("the Meta Page has wrong (unexpected) magic")
        if found.page_size < SMALLEST_PAGE:
            raise Unreadable(f"impossible page size {found.page_size}")
        return found.page_size, found.high_water

    def raw(self, page_id: int, page_size: int) -> bytearray:
        """Read one page without its overflow pages."""
        return self._read(page_id * page_size & _MASK, page_size)

    def page(self, page_id: int) -> bytearray:
        """Read a page with its overflow, and check that its header has this ID."""
        try:
            page_size, high_water = self.sizes()
        except Unreadable as error:
            raise Unreadable(f"read Page size: {error}") from None
        data = self.raw(page_id, page_size)
        found, _, _, overflow = page.header.unpack_from(data)
        if found != page_id:
            raise Unreadable(f"error: invalid value due to unexpected Page id: {found} != {page_id}")
        if overflow >= (high_water - 3) & 0xFFFF_FFFF:  # two meta pages and the page itself
            raise Unreadable(
                f"error: invalid value, Page claims to have {overflow} overflow pages (>=hwm={high_water}). "
                "Interrupting to avoid risky OOM"
            )
        if overflow:
            self._check_end(page_id * page_size, (overflow + 1) * page_size)
            data = self._read(page_id * page_size, (overflow + 1) * page_size)
        return data

    def put(self, data: bytes | bytearray) -> None:
        """Write a page at the position that its header names."""
        page_size, _ = self.sizes()
        page_id, _, _, overflow = page.header.unpack_from(data)
        expected = page_size * (overflow + 1)
        if len(data) != expected:
            raise Unreadable(f"WritePage: len(buf):{len(data)} != pageSize*(overflow+1):{expected}")
        self.write(data, page_id * page_size)

    def meta(self, number: int, page_size: int) -> bytearray:
        """Read the start of a meta page without validating it."""
        return self._read(number * page_size, META_BYTES)

    def write(self, data: bytes | bytearray, offset: int) -> None:
        self._files.pwrite(self._fd, data, offset)

    def sync(self) -> None:
        self._files.fsync(self._fd)

    def _read(self, offset: int, length: int) -> bytearray:
        if offset > LARGEST_OFFSET:
            raise Unreadable(f"readat {self.path}: negative offset")
        self._check_end(offset, length)
        return bytearray(self._files.pread(self._fd, length, offset))

    def _check_end(self, offset: int, length: int) -> None:
        if offset + length > self._files.size(self._fd):
            raise Unreadable("EOF")
