"""The file image of a commit that is built only in memory, so that it needs no disk."""

from __future__ import annotations

from dataclasses import replace

from pyetcd.store.storage.bolt import meta as metas
from pyetcd.store.storage.bolt.database import Commit, Database
from pyetcd.store.storage.bolt.free_pages import FreePages, erased


class Image:
    """Pins the database's state, and adds the pages of `commit` behind it.

    Build `commit` to its end, and call `complete`. It then reads like a `Pin` that gives way, until `close`.
    """

    def __init__(self, database: Database) -> None:
        self._pin = database.pin(gives_way=True)
        meta = database.state.meta
        self._free = FreePages(b"\x01" * meta.high_water)
        self.commit = Commit(database, None, self._free)
        self._page_size = meta.page_size
        self._own: dict[int, bytes | memoryview] = {}  # by page ID

    @property
    def size(self) -> int:
        return self.commit.state.size_bytes

    @property
    def has_given_way(self) -> bool:
        return self._pin.has_given_way

    def complete(self) -> None:
        size, meta = self._page_size, self.commit.state.meta
        self._free.committed(meta.txid)
        self._own[0] = metas.encode(meta, 0)
        self._own[1] = metas.encode(replace(meta, txid=meta.txid - 1), 1)
        for first, data in self.commit.take():
            for at in range(0, len(data), size):
                self._own[first + at // size] = memoryview(data)[at : at + size]

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Return a value as of the pinned state, without the commit."""
        return self._pin.get(bucket, key)

    def read(self, offset: int, length: int) -> bytes:
        """See `Pin.read`."""
        size, end = self._page_size, min(offset + length, self.size)
        data = bytearray(end - offset)
        if offset < self._pin.size:
            pinned = self._pin.read(offset, length)
            data[: len(pinned)] = pinned
        for at in range(offset, end, size):
            page = self._own.get(at // size)
            if page is not None:
                data[at - offset : at - offset + size] = page[: end - at]
        return erased(bytes(data), offset // size, size, self._free.marks)

    def close(self) -> None:
        self._pin.close()
