"""`hashkv`: computes the HashKV of a database file, the hash that servers compare.

etcd's etcdutl opens the file for writing and so changes it; this command only reads. As on a server, an
unfinished compaction counts as finished: the hash omits the revisions that it will remove.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl import log_setup
from pyetcd.cli.etcdutl.output import Column, chosen_format, show
from pyetcd.cli.etcdutl.paths import check_is_there, open_to_read
from pyetcd.cli.etcdutl.progress import reading
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.proto.errors import EtcdError
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.hash import KeyValueHash
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.seams import NoLeases
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.bolt import DatabaseError, Pin
from pyetcd.store.storage.bolt.tree import value_bytes
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.write_buffer import Rows


def hash_kv(call: Invocation) -> None:
    output = chosen_format(call)
    files, path = OsFiles(), call.args[0]
    missing = check_is_there(files, path)
    if missing is not None:
        raise Exit(ERROR, missing)
    log_setup.to_nowhere()
    database = open_to_read(files, path, call)
    pin = database.pin()
    try:
        found = hash_of(pin, call.number("rev"))
    except EtcdError as error:
        raise Exit(ERROR, error.message.removeprefix("etcdserver: ")) from None
    except (DatabaseError, ValueError) as error:
        raise Exit(ERROR, str(error)) from None
    finally:
        pin.close()
        database.close()
    show(
        [
            Column("hash", "Hash", "hash", found.hash, str(found.hash)),
            Column("hash revision", "Hash revision", "hashRevision", found.revision, str(found.revision)),
            Column(
                "compact revision",
                "Compact revision",
                "compactRevision",
                found.compact_revision,
                str(found.compact_revision),
            ),
        ],
        output,
    )


def hash_of(pin: Pin, revision: int) -> KeyValueHash:
    """Return HashKV up to `revision` (0: the latest). Raise EtcdError for a compacted or future revision."""
    with reading("hashing the keys") as advance:  # which are read for the index, and then for the hash
        backend = _ReadOnly(pin, lambda done: advance(done // 2, pin.size))
        store = Store(backend, NoLeases(), _run_now, finish(restore(backend)))
        return finish(store.hash_kv(revision))


def _run_now(job: Generator[None]) -> None:
    for _ in job:
        pass


class _ReadOnly:
    """Adapts a pinned state to the store's backend interface. Any write is a bug."""

    full = False
    paging = None

    def __init__(self, pin: Pin, on_scanned: Callable[[int], None]) -> None:
        self._pin = pin
        self._on_scanned = on_scanned
        self._scanned_bytes = 0

    @property
    def size_bytes(self) -> int:
        return self._pin.size

    size_in_use_bytes = size_bytes

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        return self._pin.get(bucket, key)

    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]:
        return [self._pin.get(bucket, key) for key in keys]

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]:
        rows = self._pin.scan(bucket, start, end, limit, bytes_max)
        self._scanned_bytes += value_bytes(rows)
        self._on_scanned(self._scanned_bytes)
        return rows

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        raise AssertionError("hashkv does not write")

    def append(self, key: bytes, value: bytes) -> None:
        raise AssertionError("hashkv does not write")

    def append_rows(self, rows: Rows) -> None:
        raise AssertionError("hashkv does not write")

    def delete(self, bucket: bytes, key: bytes) -> None:
        raise AssertionError("hashkv does not write")

    async def drained(self) -> None:
        return

    async def written(self) -> None:
        return
