"""Counts the work in each step of the loop, and fills a data directory with very many keys."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from pathlib import Path

import pytest

from pyetcd.proto.splice import varint
from pyetcd.store.lease.lease import Lease
from pyetcd.store.mvcc.record import first_record
from pyetcd.store.mvcc.revision import bucket_key, revision_of
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.support.counted_work import Work
from tests.support.direct_storage import close_now

LEASE = 7
COMMIT_KEYS = 100_000


class Steps:
    """Counts the work of the loop's callbacks between `begin` and `end`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._work: Work | None = None
        run = asyncio.Handle._run

        def counted(handle: asyncio.Handle) -> None:
            with self._work.step() if self._work else nullcontext():
                run(handle)

        monkeypatch.setattr(asyncio.Handle, "_run", counted)

    async def begin(self) -> None:
        self._work = Work()
        await asyncio.sleep(0)

    async def end(self) -> Work:
        work, self._work = self._work, None
        assert work is not None
        await asyncio.sleep(0)  # the current step counts too
        return work


def key(number: int) -> bytes:
    return b"/registry/%08d" % number


def fill(database: Path, keys: int) -> None:
    """Fill the empty database of a stopped member with keys in shuffled order, all attached to `LEASE`."""
    backend = Backend.open(OsFiles(), str(database), None, sync=False)
    for number in range(keys):
        main = varint(number + 2)
        record = first_record(key(number * 7919 % keys), main, b"v%d" % number, LEASE)
        backend.append(bucket_key(revision_of(number + 2)), record)
        if not number % COMMIT_KEYS:
            backend.commit_now()
    backend.put(schema.LEASE, schema.lease_key(LEASE), Lease(LEASE, 1_000_000).record())
    close_now(backend)
