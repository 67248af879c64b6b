"""Remembers which recent entries wrote a key of a lock queue, for members that skip them by a snapshot.

A member releases a place that it took for a caller who has left (`api/lock_places.py`). It must know that its
own entry wrote the key, and the key does not tell: the client may have created it through another member, and
hold the lock. So the other members keep a receipt, and the leader sends its receipts with a snapshot. They
travel in the message's `context`, which etcd neither sets nor reads there.

A file carries them over a restart; the database cannot, because `Hash` must equal etcd's. Nothing waits for
that file. Without a receipt, the place stays until its lease ends, as it does in etcd.
"""

from __future__ import annotations

import asyncio
import hashlib
import struct
from concurrent.futures import Executor
from functools import partial
from typing import Final

from pyetcd import logs
from pyetcd.mvcc.answer import Answer
from pyetcd.mvcc.txn_answer import SUCCEEDED
from pyetcd.proto.rpc_pb2 import Compare, TxnRequest
from pyetcd.storage.files import Files
from pyetcd.storage.threads import in_thread

RECEIPTS_MAX: Final = 4096
SAVE_SECONDS: Final = 0.5  # the least time between two saves
_RECEIPT: Final = struct.Struct(">16sQ")  # the digest of an entry's data, and the revision that it made

_log = logs.get("member")


class Receipts:
    """The newest receipts, from entries that this member has applied and from snapshots."""

    def __init__(self) -> None:
        self._revisions: dict[bytes, int] = {}  # by digest, oldest first
        self._changed = asyncio.Event()

    def applied(self, request: TxnRequest, data: bytes, answer: Answer) -> None:
        """Note another member's transaction, if it took or rewrote a place."""
        if answer.body and answer.body[0] == SUCCEEDED and _writes_place(request):
            self._add(_digest(data), answer.revision)

    def answer_to(self, data: bytes) -> Answer | None:
        """Return an entry's answer without its responses, or None if there is no receipt."""
        revision = self._revisions.get(_digest(data))
        return None if revision is None else Answer(revision, (SUCCEEDED,))

    def encode(self) -> bytes:
        return b"".join([_RECEIPT.pack(digest, revision) for digest, revision in self._revisions.items()])

    def merge(self, encoded: bytes) -> None:
        """Add another member's receipts. Ignore bytes of another form."""
        if len(encoded) % _RECEIPT.size == 0 and len(encoded) <= RECEIPTS_MAX * _RECEIPT.size:
            for digest, revision in _RECEIPT.iter_unpack(encoded):
                self._add(digest, revision)

    async def keep_for_ever(self, files: Files, path: str, executor: Executor) -> None:
        """Load the file, and save it after each change."""
        self.merge(await in_thread(executor, partial(_load, files, path)))
        while True:
            await self._changed.wait()
            self._changed.clear()
            await in_thread(executor, partial(_save, files, path, self.encode()))
            await asyncio.sleep(SAVE_SECONDS)

    def _add(self, digest: bytes, revision: int) -> None:
        self._changed.set()
        self._revisions[digest] = revision
        if len(self._revisions) > RECEIPTS_MAX:
            del self._revisions[next(iter(self._revisions))]


def _load(files: Files, path: str) -> bytes:
    try:
        return files.read(path)
    except FileNotFoundError:
        return b""
    except OSError as error:
        _log.warn("failed to read the receipts of locks", {"path": path, "error": error})
        return b""


def _save(files: Files, path: str, encoded: bytes) -> None:
    try:
        fd = files.open(f"{path}.tmp", create=True, truncate=True)
        try:
            files.pwrite(fd, encoded, 0)
            files.fsync(fd)
        finally:
            files.close(fd)
        files.rename(f"{path}.tmp", path)
        files.fsync_dir(path.rpartition("/")[0])
    except OSError as error:
        _log.warn("failed to save the receipts of locks", {"path": path, "error": error})


def _writes_place(request: TxnRequest) -> bool:
    """Whether a transaction has the form of those in `api/lock_places.py`."""
    return (
        len(request.success) == 2
        and len(request.compare) == 1
        and request.compare[0].target == Compare.CREATE
        and request.success[0].request_put.lease != 0
    )


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()
