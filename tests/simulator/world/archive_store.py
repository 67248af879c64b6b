"""A simulated store for the archive, and checks of what can be restored from it.

Calls to the store suffer the faults of the calling machine's disk, and those that a schedule sets here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any

from google.protobuf.message import DecodeError

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.server.archive import bases, calls, layout, objects
from pyetcd.server.archive.catalog import Catalog, Window, read_catalogs
from pyetcd.server.archive.errors import ArchiveError, Missing, Taken, Unavailable
from pyetcd.server.archive.replay import ArchiveReplay, Wish, rebuild, scratch_database
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.files import OsFiles
from tests.simulator.rare_states import State, enter
from tests.simulator.world.disk import PowerCut
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import current

PART_BYTES = 16 << 10  # so that every base has several parts
TROUBLE = "the simulated store is in trouble"


def _is_login(entry: bytes) -> bool:
    with suppress(DecodeError):
        return InternalRaftRequest.FromString(entry).HasField("authenticate")
    return False


class SimulatedStore:
    """Becomes the store of all members that start after it is created."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self._stored_at: dict[str, float] = {}  # when each was last written in full
        self.conflicts = 0
        self.reads = 0
        self.is_full = False
        self.is_missing = False
        self.latency: Callable[[Machine], float] = lambda machine: 0.002  # until a call takes effect
        self.kills: Callable[[str], bool] = lambda name: False  # the writer dies halfway through this object
        self.throttles: Callable[[], bool] = lambda: False  # a member's call fails and does nothing
        self.loses_answer: Callable[[str], bool] = lambda name: False  # a write fails, but is stored
        self.repeats: Callable[[str], bool] = lambda name: False  # the library repeats a stored write
        self.writes: Counter[str] = Counter()  # the attempts, by name
        self._timelines: list[str] = []  # in the order in which they were written to
        self._serves_member = False
        objects.open_store = lambda place, may_create: self
        calls.start_thread = self._start
        bases.PART_BYTES = layout.PART_BYTES = PART_BYTES

    def _start(self, work: Callable[[], Any]) -> Future[Any]:
        around = current()
        future: Future[Any] = Future()
        future.set_running_or_notify_cancel()

        def run() -> None:
            try:
                if self.is_missing or around.machine.disk.is_broken:
                    raise ArchiveError("Input/output error")
                future.set_result(self._serve(work))
            except PowerCut:
                around.world.after(0.0, around.machine.kill)
            except Exception as error:
                future.set_exception(error)

        around.once_synced(self.latency(around.machine) + around.machine.disk.sync_seconds(), run)
        return future

    def _serve(self, work: Callable[[], Any]) -> Any:
        """Do a member's work. The reads of the checks meet no trouble."""
        self._serves_member = True
        try:
            return work()
        finally:
            self._serves_member = False

    def _admit(self) -> None:
        if self._serves_member and self.throttles():
            raise Unavailable(f"{TROUBLE}: SlowDown")

    def create(self, name: str, parts: Sequence[bytes]) -> None:
        self.writes[name] += 1
        self._admit()
        if name in self.objects:
            self.conflicts += 1
            enter(State.WRITERS_COMPETE)
            raise Taken(name)
        if self.is_full or current().machine.disk.is_full:
            raise ArchiveError("No space left on device")
        self._note_timeline(name.partition("/")[0])
        data = self.objects[name] = b"".join(parts)
        if self.kills(name):
            self.objects[name], self.kills = data[: len(data) // 2], lambda name: False
            raise PowerCut
        self._stored_at[name] = current().world.now
        if self.loses_answer(name):
            raise Unavailable(f"{TROUBLE}: the answer is lost")
        if self.repeats(name):
            raise Taken(name)

    def _note_timeline(self, folder: str) -> None:
        if self._timelines[-1:] != [folder]:
            enter(State.ARCHIVE_SHARED, folder in self._timelines)
            self._timelines.append(folder)

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        self._admit()
        self.reads += 1
        if name not in self.objects:
            raise Missing(f"{name} is missing")
        return self.objects[name][:limit], len(self.objects[name])

    def folders(self) -> list[str]:
        self._admit()
        return sorted({name.partition("/")[0] for name in self.objects})

    def sizes(self, folder: str) -> dict[str, int]:
        self._admit()
        return {name: len(data) for name, data in self.objects.items() if name.startswith(folder + "/")}

    def delete(self, name: str) -> None:
        self._admit()
        self.objects.pop(name, None)

    def spoil(self, name: str) -> None:
        data = self.objects[name]
        self.objects[name] = data[:-1] + bytes([data[-1] ^ 1])

    def first_base_at(self) -> float:
        return min(at for name, at in self._stored_at.items() if name.endswith(".base"))

    def has_logins(self) -> bool:
        entries = (
            entry
            for catalog in self.catalogs()
            for number in catalog.numbers
            for batch in catalog.timeline.segment(number)[1]
            for entry in batch.entries_after(0)
        )
        return any(map(_is_login, entries))

    def catalogs(self) -> list[Catalog]:
        return read_catalogs(objects.Objects(self)) if self.objects else []

    def windows(self) -> list[Window]:
        return [window for catalog in self.catalogs() for window in catalog.windows()]

    def restore(self, wish: Wish, catalogs: Sequence[Catalog] = ()) -> tuple[int, int]:
        """Return the restored revision and its HashKV."""

        def look(replay: ArchiveReplay) -> tuple[int, int]:
            return replay.reached.revision, finish(replay.store.hash_kv(replay.reached.revision)).hash

        (revision, hash), keys = self.look_at(wish, catalogs, look)
        assert all(each.mod_revision <= revision for each in keys), f"the file goes beyond {revision}"
        return revision, hash

    def look_at(
        self, wish: Wish, catalogs: Sequence[Catalog], look: Callable[[ArchiveReplay], Any]
    ) -> tuple[Any, list[KeyValue]]:
        """Restore, and return what `look` has seen and the keys in the resulting file.

        A real thread keeps this out of the simulated loop.
        """
        with scratch_database() as path, ThreadPoolExecutor(1) as thread:
            seen = thread.submit(rebuild, catalogs or self.catalogs(), wish, path, look).result()
            return seen, thread.submit(_live_keys, path).result()


def _live_keys(path: str) -> list[KeyValue]:
    """Return the latest state of the keys in a database, in their order."""
    with (
        closing(Database.open(OsFiles(), path, read_only=True, checksums=False)) as database,
        closing(database.pin()) as pinned,
    ):
        records = [KeyValue.FromString(record) for _, record in pinned.scan(schema.KEY, b"")]
    latest = {record.key: record for record in records}
    return [latest[key] for key in sorted(latest) if latest[key].version]  # a tombstone has only its key
