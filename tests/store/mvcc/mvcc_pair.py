"""Sends the same requests to a store and to its naive model, the twin."""

from __future__ import annotations

from collections.abc import Callable

from google.protobuf.message import Message

from pyetcd.base.containers import key_list
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    TxnRequest,
    TxnResponse,
)
from pyetcd.store.mvcc import checks, deletion, ranges, reader, sorting, stream, txn, writer
from pyetcd.store.mvcc.answer import Answer, Job, Unfinished, finish
from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.past import WIDTH, Past
from pyetcd.store.mvcc.record import without_value
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.mvcc_twin import Twin

LEASES = (7, 1 << 62)
TINY = (
    (reader, "SLICE_KEYS", 2),
    (reader, "COUNT_KEYS", 2),
    (ranges, "SLICE_KEYS", 2),
    (ranges, "AT_ONCE_SLICES", 1),
    (deletion, "SLICE_KEYS", 1),
    (txn, "AT_ONCE_SLICES", 1),
    (txn, "AT_ONCE_KEYS", 1),
    (writer, "AT_ONCE_KEYS", 1),
    (sorting, "RUN", 2),
    (ranges, "TOP_ROWS", 2),
    (stream, "SLICE_KEYS", 2),
    (key_list, "CHUNK_MAX", 4),
    (key_list, "CHUNK_FILL", 3),
    (key_list, "CHUNK_MIN", 2),
    (key_list, "PARTED_CHUNKS", 1),
    (key_list, "JOINED_CHUNKS", 1),
    (key_list, "FREED_CHUNKS", 1),
    (key_list, "RUN_KEYS", 5),
    (key_list, "SAMPLED_KEYS", 2),
    (key_list, "MERGED_SAMPLES", 2),
)
"""Slices of one or two keys, so that everything that can be cut into slices is."""


def revisions_of(past: Past) -> list[int]:
    if isinstance(past, int):
        return [past]
    return [int.from_bytes(past[at : at + WIDTH], "big") for at in range(0, len(past), WIDTH)]


def outcome(call: Callable[[], object]) -> object:
    try:
        return call()
    except EtcdError as error:
        return (error.code, error.message)


def decode(kind: type[Message], work: Answer | Job[Answer] | Unfinished) -> Message:
    if isinstance(work, Unfinished):
        work = finish(work.steps)
    answer = work if isinstance(work, Answer) else finish(work)
    response = kind.FromString(b"".join(answer.body))
    response.header.revision = answer.revision
    return response


class Pair:
    """The store under test and its twin."""

    def __init__(self, path: str | None = None) -> None:
        """If `path` is given, the store uses a real backend there."""
        self.path = path
        self.backend = self.open()
        self.book = Book(*LEASES)
        self.background = Background()
        self.store = Store(self.backend, self.book, self.background, None, CompactionConfig(7, 0.0))
        self.twin = Twin(set(LEASES))
        self.told: list[int] = []
        self.listen()

    def open(self) -> MemoryBackend | Backend:
        if self.path is None:
            return MemoryBackend()
        backend = Backend.open(OsFiles(), self.path, None, sync=False)
        schema.create_buckets(backend)
        return backend

    def listen(self) -> None:
        self.store.watch(
            lambda revision, changes: self.told.append(revision),
            lambda revision, spans: self.told.append(revision),
        )

    async def apply(self, request: object) -> None:
        store, twin = self.store, self.twin
        if isinstance(request, PutRequest):
            mine = outcome(lambda: decode(PutResponse, store.put(request)))
            theirs = outcome(lambda: twin.put(request))
        elif isinstance(request, DeleteRangeRequest):
            mine = outcome(lambda: decode(DeleteRangeResponse, store.delete_range(request)))
            theirs = outcome(lambda: twin.delete_range(request))
        elif isinstance(request, RangeRequest):
            mine = outcome(lambda: decode(RangeResponse, store.range(request)))
            theirs = outcome(lambda: twin.range(request))
        elif isinstance(request, TxnRequest):
            apply = store.txn_read if checks.is_read_only(request) else store.txn
            mine = outcome(lambda: decode(TxnResponse, apply(request)))
            theirs = outcome(lambda: twin.txn(request))
        elif isinstance(request, int):
            mine = outcome(lambda: store.compact(request))
            theirs = outcome(lambda: twin.compact(request))
            await store.compacted()
        elif request == "background":
            self.background.step()
            return
        else:
            await self.restart()
            return
        assert mine == theirs, request

    async def restart(self) -> None:
        await self.store.close()
        if isinstance(self.backend, Backend):
            await self.backend.close()
            self.backend = self.open()
        restored = finish(restore(self.backend))
        self.background.run()
        assert dict(restored.leases.items()) == self.book.keys
        self.background = Background()
        self.store = Store(self.backend, self.book, self.background, restored, CompactionConfig(7, 0.0))
        self.twin.hashes.clear()
        self.store.resume_compaction()
        self.listen()

    async def check_all(self) -> None:
        store, twin = self.store, self.twin
        for revision in range(max(twin.compacted, 1), twin.revision + 1):
            for request in (
                RangeRequest(key=b"\0", range_end=b"\0", revision=revision),
                RangeRequest(key=b"b", range_end=b"d", revision=revision, limit=1),
            ):
                assert outcome(lambda: decode(RangeResponse, store.range(request))) == outcome(  # noqa: B023
                    lambda: twin.range(request)  # noqa: B023
                )
        self.background.run()
        assert self.backend.scan(b"key", b"") == twin.stored()
        self.check_index()
        assert self.told == sorted(set(self.told))
        if twin.revision > 1:
            assert self.told[-1] == twin.revision

    def check_index(self) -> None:
        """Assert that the index equals the one that a restart would rebuild from the backend."""
        have, restored = self.store._reader.index, finish(restore(self.backend)).index
        assert dict(have.live.items()) == dict(restored.live.items())
        assert {key: revisions_of(past) for key, past in have.history.items()} == {
            key: revisions_of(past) for key, past in restored.history.items()
        }
        assert list(have.keys) == sorted(have.live)
        assert all(key in have.live or key in have.history for key in have.origins.listed)
        keys = list(have.keys)
        bare = [without_value(record) for record in self.store._reader.records(have.now(keys))]
        for index in (have, restored):
            for known, stored in zip(index.without_values(keys, have.now(keys), have.top), bare, strict=True):
                assert known in (None, stored)
        assert list(have.dead) == sorted(key for key in have.history if key not in have.live)

    async def close(self) -> None:
        await self.store.close()
        if isinstance(self.backend, Backend):
            await self.backend.close()
