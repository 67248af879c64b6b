"""Encodes and decodes the two meta pages, which name the root page, the page count and the transaction.

The page header is followed by magic, version, page size and flags (4 bytes each). Then come the root bucket's
page and sequence, the freelist page, the high-water mark, the transaction ID and an FNV-64a checksum of all
these fields (8 bytes each).

bbolt zeroes the rest of the page on every write. pyetcd stores a **seal** there, after the checksum. At
opening, the seal shows that pyetcd wrote this meta page, and which state of the checksum file belongs to it.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

from pyetcd._native import crc32c, fnv64a
from pyetcd.store.storage.bolt import page

MAGIC: Final = 0xED0CDAED
VERSION: Final = 2
NO_FREELIST: Final = 0xFFFF_FFFF_FFFF_FFFF  # as in etcd: a walk of the tree finds the free pages
MIN_PAGE_SIZE = 1024
MAX_PAGE_SIZE = 1 << 24  # bbolt looks for a second meta page up to here

_fields: Final = struct.Struct("<IIIIQQQQQ")
_checksum: Final = struct.Struct("<Q")
_seal: Final = struct.Struct("<8sQ")
_SEAL_MAGIC: Final = b"pyetcdS1"
_META_AT = page.HEADER_SIZE
_SEAL_AT = _META_AT + _fields.size + _checksum.size
_SEAL_END = _SEAL_AT + _seal.size + 4
SIZE = _SEAL_END  # bytes of the page that mean something


@dataclass(frozen=True, slots=True)
class Meta:
    """A meta page. `seal` ties it to the checksum file, and is None if Go wrote it or checksums are off."""

    page_size: int
    root: int
    sequence: int
    freelist: int
    high_water: int  # pages from here on have never been used; the size of the database in pages
    txid: int
    flags: int = 0
    seal: int | None = None


def encode(meta: Meta, page_id: int | None = None) -> bytes:
    """The whole meta page; its id is the parity of the transaction id unless given."""
    body = _fields.pack(
        MAGIC,
        VERSION,
        meta.page_size,
        meta.flags,
        meta.root,
        meta.sequence,
        meta.freelist,
        meta.high_water,
        meta.txid,
    )
    body += _checksum.pack(fnv64a(body))
    if meta.seal is not None:
        body += _seal.pack(_SEAL_MAGIC, meta.seal)
        body += struct.pack("<I", crc32c(body))
    head = page.header.pack(meta.txid % 2 if page_id is None else page_id, page.META, 0, 0)
    return (head + body).ljust(meta.page_size, b"\0")


def decode(data: bytes) -> Meta | str:
    """Decode the first `SIZE` bytes of a meta page, or return the reason why it is invalid."""
    if len(data) < _SEAL_AT:
        return "the file is too short"
    magic, version, page_size, flags, root, sequence, freelist, high_water, txid = _fields.unpack_from(
        data, _META_AT
    )
    if magic != MAGIC:
        return "wrong magic number"
    if version != VERSION:
        return f"file format version {version}, only {VERSION} is known"
    (checksum,) = _checksum.unpack_from(data, _SEAL_AT - _checksum.size)
    if checksum != fnv64a(data[_META_AT : _SEAL_AT - _checksum.size]):
        return "checksum mismatch of the meta page"
    if not MIN_PAGE_SIZE <= page_size <= MAX_PAGE_SIZE or page_size & (page_size - 1):
        return f"impossible page size {page_size}"
    return Meta(page_size, root, sequence, freelist, high_water, txid, flags, _decode_seal(data))


def _decode_seal(data: bytes) -> int | None:
    if len(data) < _SEAL_END:
        return None
    magic, seal = _seal.unpack_from(data, _SEAL_AT)
    (check,) = struct.unpack_from("<I", data, _SEAL_END - 4)
    if magic != _SEAL_MAGIC or check != crc32c(data[_META_AT : _SEAL_END - 4]):
        return None
    assert isinstance(seal, int)
    return seal
