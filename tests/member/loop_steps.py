"""Measures the steps of the loop, and fills a data directory with very many keys.

A step is measured in CPU time of the loop's thread, so other processes do not affect it. Waiting, for example
for the interpreter lock, is not counted.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from pyetcd.lease.lease import Lease
from pyetcd.mvcc.record import first_record
from pyetcd.mvcc.revision import bucket_key, revision_of
from pyetcd.proto.splice import varint
from pyetcd.storage import schema
from pyetcd.storage.backend import Backend
from pyetcd.storage.files import OsFiles
from tests.direct_storage import close_now

LEASE = 7
COMMIT_KEYS = 100_000


class Steps:
    """Tracks the longest step since the last `take`: its seconds and its callback."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._longest = 0.0
        self._name = ""
        run = asyncio.Handle._run

        def timed(handle: asyncio.Handle) -> None:
            began = time.thread_time()
            run(handle)
            took = time.thread_time() - began
            if took > self._longest:
                self._longest, self._name = took, repr(handle)

        monkeypatch.setattr(asyncio.Handle, "_run", timed)

    def take(self) -> tuple[float, str]:
        longest, self._longest = self._longest, 0.0
        return longest, self._name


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
