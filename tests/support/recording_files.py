"""Records every change to a directory tree, in one order, for `power_loss` to replay.

The files are real, because the database maps them, but they are never synced.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from pyetcd.store.storage.files import Data, OsFiles

ROOT = 0


@dataclass(frozen=True, slots=True)
class Operation:
    """A change to the file or directory with the number `node`. Add, rename and remove change a directory."""

    kind: Literal["write", "truncate", "grow", "sync", "add", "rename", "remove"]
    node: int
    offset: int = 0  # truncate and grow: the length
    data: bytes = b""
    name: str = ""
    other: str = ""  # rename: the new name
    child: int = 0  # add: the node that gets the name
    is_directory: bool = False


class RecordingFiles(OsFiles):
    """Records all changes below `root` in `operations`. It is thread-safe.

    `initial` has the operations that create and sync what `root` held at the start.
    """

    def __init__(self, root: Path) -> None:
        self.operations: list[Operation] = []
        self._lock = threading.Lock()
        self._nodes = {str(root): ROOT}  # by current path
        self._last_node = ROOT
        self._fds: dict[int, int] = {}
        for path in sorted(root.rglob("*")):
            self._add(str(path), is_directory=path.is_dir())
            if path.is_file():
                self._record(Operation("write", self._nodes[str(path)], data=path.read_bytes()))
        self.initial = self.operations + [Operation("sync", node) for node in self._nodes.values()]
        self.operations = []

    def open(
        self,
        path: str,
        *,
        write: bool = False,
        create: bool = False,
        exclusive: bool = False,
        truncate: bool = False,
    ) -> int:
        with self._lock:
            is_new = not os.path.exists(path)
            fd = super().open(path, write=write, create=create, exclusive=exclusive, truncate=truncate)
            if is_new:
                self._add(path, is_directory=False)
            elif truncate:
                self._record(Operation("truncate", self._nodes[path]))
            self._fds[fd] = self._nodes[path]
            return fd

    def pwrite(self, fd: int, data: Data, offset: int) -> None:
        with self._lock:
            self._record(Operation("write", self._fds[fd], offset, bytes(data)))
            super().pwrite(fd, data, offset)

    def pwritev(self, fd: int, parts: Sequence[Data], offset: int) -> None:
        self.pwrite(fd, b"".join(parts), offset)

    def truncate(self, fd: int, length: int) -> None:
        with self._lock:
            self._record(Operation("truncate", self._fds[fd], length))
            super().truncate(fd, length)

    def preallocate(self, fd: int, length: int) -> None:
        with self._lock:
            self._record(Operation("grow", self._fds[fd], length))
            if self.size(fd) < length:
                super().truncate(fd, length)

    def fdatasync(self, fd: int) -> None:
        with self._lock:
            self._record(Operation("sync", self._fds[fd]))

    fsync = fdatasync

    def mkdir(self, path: str, *, parents: bool = False) -> None:
        if parents and os.path.dirname(path) not in self._nodes:
            self.mkdir(os.path.dirname(path), parents=True)
        with self._lock:
            super().mkdir(path, parents=parents)
            self._add(path, is_directory=True)

    def rename(self, old: str, new: str) -> None:
        directory, name = os.path.split(old)
        assert directory == os.path.dirname(new), "nothing moves between directories"
        with self._lock:
            super().rename(old, new)
            self._record(Operation("rename", self._nodes[directory], name=name, other=os.path.basename(new)))
            for path in list(self._nodes):
                if path == old or path.startswith(old + "/"):
                    self._nodes[new + path.removeprefix(old)] = self._nodes.pop(path)

    def unlink(self, path: str) -> None:
        with self._lock:
            super().unlink(path)
            self._remove(path)

    def rmdir(self, path: str) -> None:
        with self._lock:
            super().rmdir(path)
            self._remove(path)

    def fsync_dir(self, path: str) -> None:
        with self._lock:
            self._record(Operation("sync", self._nodes[path]))

    def _add(self, path: str, *, is_directory: bool) -> None:
        directory, name = os.path.split(path)
        parent = self._nodes[directory]
        self._last_node += 1
        self._nodes[path] = self._last_node
        self._record(Operation("add", parent, name=name, child=self._last_node, is_directory=is_directory))

    def _remove(self, path: str) -> None:
        directory, name = os.path.split(path)
        del self._nodes[path]
        self._record(Operation("remove", self._nodes[directory], name=name))

    def _record(self, operation: Operation) -> None:
        self.operations.append(operation)
