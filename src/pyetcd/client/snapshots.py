"""Verifies a snapshot stream, and saves it to a file."""

from __future__ import annotations

import os
from hashlib import sha256

from pyetcd.base.runtime.directories import sync_parent

HASH_BYTES = 32


class SnapshotDigest:
    """Hashes a stream that ends with its own SHA-256."""

    def __init__(self) -> None:
        self._digest = sha256()
        self._tail = b""  # the last bytes, which may be the hash, are not hashed yet

    def update(self, blob: bytes) -> None:
        held = self._tail + blob
        self._digest.update(memoryview(held)[:-HASH_BYTES])
        self._tail = held[-HASH_BYTES:]

    def mismatch(self) -> str | None:
        """Describe the damage, or return None if the stream is intact."""
        if self._digest.digest() == self._tail:
            return None
        return f"expected sha256 {self._tail.hex()}, got {self._digest.hexdigest()}"


class SnapshotFile:
    """A private temporary file that replaces `path` only when it is complete and durable."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        self._part = f"{self._path}.{os.urandom(4).hex()}.part"
        self.file = os.fdopen(os.open(self._part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")

    def commit(self) -> None:
        self.file.flush()
        os.fsync(self.file.fileno())
        self.file.close()  # some shared folders neither rename nor delete an open file
        os.replace(self._part, self._path)
        sync_parent(self._path)

    def close(self) -> None:
        try:
            self.file.close()
        finally:
            if os.path.lexists(self._part):
                os.unlink(self._part)
