"""Replays the operations of `RecordingFiles`, and computes what a power loss could leave after each.

Synced data and names always survive. The mode `how` says which of the unsynced changes do:

| mode | of a file | of a directory |
| --- | --- | --- |
| none | none | none |
| all | all | all |
| some | the oldest few | any subset |
| torn | in each sector, those before a random moment | any subset |
| journaled | in each sector, the oldest few; a file loses little, half or most | the oldest few |
| any writes | any subset | any subset |
| any sectors | any subset, and any sectors of the other writes | any subset |

A subset of a directory's changes is harsher than real file systems, but POSIX allows it. The last two modes
may keep a write without an earlier one to the same sector. The database survives that; the log need not.

Two other disks lose power, but only at the present moment: the simulator's under a running cluster,
and `tests.store.storage.wal_disk` in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from random import Random

from tests.support.recording_files import ROOT, Operation

SECTOR = 512
HOLE = bytes(64 << 10)

Tree = dict[str, "bytes | Tree"]
Survivors = Callable[[list[Operation], Random], Iterable[Operation]]


class Image:
    """The durable state and the unsynced changes after some operations."""

    def __init__(self, operations: Iterable[Operation] = ()) -> None:
        self._files: dict[int, bytearray] = {}
        self._directories: dict[int, dict[str, int]] = {ROOT: {}}
        self._unsynced: dict[int, list[Operation]] = {}
        for operation in operations:
            self.advance(operation)

    def advance(self, operation: Operation) -> None:
        if operation.kind == "sync":
            self._sync(operation.node)
            return
        self._unsynced.setdefault(operation.node, []).append(operation)
        if operation.kind == "add":
            if operation.is_directory:
                self._directories[operation.child] = {}
            else:
                self._files[operation.child] = bytearray()

    def lose_power(self, rnd: Random, how: str) -> Tree:
        """Return one state that a power loss could leave now. The image does not change."""
        of_file, of_directory = MODES[how]

        def file(node: int) -> bytes:
            data = bytearray(self._files[node])
            for operation in of_file(self._unsynced.get(node, []), rnd):
                _change_file(data, operation)
            return bytes(data)

        def directory(node: int) -> Tree:
            names = dict(self._directories[node])
            for operation in of_directory(self._unsynced.get(node, []), rnd):
                _change_directory(names, operation)
            return {
                name: file(child) if child in self._files else directory(child)
                for name, child in names.items()
            }

        return directory(ROOT)

    def _sync(self, node: int) -> None:
        for operation in self._unsynced.pop(node, []):
            if node in self._files:
                _change_file(self._files[node], operation)
            else:
                _change_directory(self._directories[node], operation)


def place(root: Path, tree: Tree) -> None:
    """Write the surviving files, sparsely, into an empty or new directory."""
    root.mkdir(mode=0o700, exist_ok=True)
    for name, content in tree.items():
        path = root / name
        if isinstance(content, dict):
            place(path, content)
            continue
        path.touch(mode=0o600)
        with path.open("wb") as file:
            for offset in range(0, len(content), len(HOLE)):
                if not content.startswith(HOLE, offset):
                    file.seek(offset)
                    file.write(content[offset : offset + len(HOLE)])
            file.truncate(len(content))


def _none(unsynced: list[Operation], rnd: Random) -> list[Operation]:
    return []


def _all(unsynced: list[Operation], rnd: Random) -> list[Operation]:
    return unsynced


def _oldest(unsynced: list[Operation], rnd: Random) -> list[Operation]:
    return unsynced[: rnd.randint(0, len(unsynced))]


def _subset(unsynced: Iterable[Operation], rnd: Random) -> list[Operation]:
    return [operation for operation in unsynced if rnd.random() < 0.5]


def _subset_of_sectors(unsynced: list[Operation], rnd: Random) -> Iterator[Operation]:
    for operation in unsynced:
        if rnd.random() < 0.5:
            yield operation
        elif operation.kind == "write":
            yield from _subset(_sectors(operation), rnd)


def _sectors_at_random_moments(unsynced: list[Operation], rnd: Random) -> Iterator[Operation]:
    moments: dict[int, int] = {}  # by sector; -1 stands for the file's length
    for at, operation in enumerate(unsynced):
        for part in _sectors(operation):
            sector = part.offset // SECTOR if part.kind == "write" else -1
            if at < moments.setdefault(sector, rnd.randint(0, len(unsynced))):
                yield part


def _sectors_until_first_loss(unsynced: list[Operation], rnd: Random) -> Iterator[Operation]:
    share = rnd.choice([0.1, 0.5, 0.9])
    lost: set[int] = set()
    for operation in unsynced:
        if operation.kind != "write":
            if rnd.random() < share:
                yield operation
            continue
        for part in _sectors(operation):
            sector = part.offset // SECTOR
            if sector not in lost and rnd.random() < share:
                yield part
            else:
                lost.add(sector)


MODES: dict[str, tuple[Survivors, Survivors]] = {
    "none": (_none, _none),
    "all": (_all, _all),
    "some": (_oldest, _subset),
    "torn": (_sectors_at_random_moments, _subset),
    "journaled": (_sectors_until_first_loss, _oldest),
    "any writes": (_subset, _subset),
    "any sectors": (_subset_of_sectors, _subset),
}


def _sectors(write: Operation) -> Iterator[Operation]:
    """Split a write into sectors. Other operations stay whole."""
    at = 0
    if write.kind != "write":
        yield write
    while at < len(write.data):
        offset = write.offset + at
        size = SECTOR - offset % SECTOR
        yield Operation("write", write.node, offset, write.data[at : at + size])
        at += size


def _change_file(data: bytearray, operation: Operation) -> None:
    end = operation.offset + len(operation.data)
    if operation.kind == "truncate":
        del data[operation.offset :]
    if len(data) < end:
        data.extend(bytes(end - len(data)))
    if operation.kind == "write":
        data[operation.offset : end] = operation.data


def _change_directory(names: dict[str, int], operation: Operation) -> None:
    """Apply a directory change. It is lost if the name that it starts from was lost."""
    if operation.kind == "add":
        names[operation.name] = operation.child
    elif operation.name in names:
        child = names.pop(operation.name)
        if operation.kind == "rename":
            names[operation.other] = child
