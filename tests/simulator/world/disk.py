"""A simulated disk: real files in one directory, plus a record of what a power loss could undo.

For each file it keeps the old contents of the sectors changed since the last sync, and for each directory the
unsynced changes of names. A power loss reverts a random part of these. Rules that hold here:

* Any subset of a file's unsynced sectors may survive, with either the old or the new length.
* A prefix of a directory's unsynced changes survives, as in a journal.
* After `cut_after` more changes the power fails, in the middle of whatever is going on.
* A failed sync leaves some sectors *unwritten*, as Linux does. They still read as new, and later syncs skip
  them. They revert when the power fails, or when they are dropped from the cache.
* A disk with a size refuses growth beyond it. It has no sparse files.
* A dead process changes nothing: its `SimulatedFiles` raise `PowerCut`.

`tests.support.power_loss` keeps the whole history, to try each moment afterwards. This disk forgets what is
synced and reverts its files in place, so that a long run can go on after a power loss.
"""

from __future__ import annotations

import errno
import mmap
import os
import random
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from pyetcd._native import Map
from pyetcd.store.storage.files import Data, OsFiles, Volume
from tests.simulator.world.pages import WarmMap

SECTOR: Final = 512
PLENTY_BYTES: Final = 1 << 40
PARTS: Final = ("disk", "log", "database", "file system")
SYNC_SECONDS_MAX: Final = 0.2  # a slower disk counts as unhealthy


class PowerCut(BaseException):
    """The process is gone; nothing in it may catch this."""


class _File:
    """The synced contents of a file's changed sectors, and its synced length (-1 if unchanged)."""

    def __init__(self) -> None:
        self.overwritten: list[tuple[int, int, bytes]] = []  # start, end, former bytes
        self.length = -1

    def sectors(self) -> dict[int, bytes]:
        """Return the synced contents of each changed sector. Only a power loss needs them split up."""
        return {
            at // SECTOR: old[at - start : at - start + SECTOR]
            for start, end, old in reversed(self.overwritten)
            for at in range(start, end, SECTOR)
        }


class _Change(NamedTuple):
    """An unsynced change of names. `undo` takes the directory's path and reverts it."""

    number: int
    undo: Callable[[str], object]


class Disk:
    """One machine's disk. Call `format` first. `sync_seconds()` is the duration of a sync."""

    def __init__(self, root: Path, rnd: random.Random) -> None:
        self.root = root / "disk"
        self._trash = root / "trash"
        self._random = rnd
        self._files: dict[str, _File] = {}  # files with unsynced changes, by current path
        self._unwritten: dict[str, dict[int, bytes]] = {}  # what the disk has instead, by path and sector
        self._names: dict[str, list[_Change]] = {}  # by directory
        self._count = 0
        self.sync_seconds: Callable[[], float] = _quick
        self.cut_after = -1  # changes; -1: never
        self.on_cut: Callable[[], object] = lambda: None
        self.on_received: Callable[[], object] = lambda: None  # a leader's database has got its name
        self.locks: dict[str, SimulatedFiles] = {}  # by path; an mmap would hold a real lock too long
        self.map_type: type[Map] = WarmMap
        self.size_bytes = PLENTY_BYTES
        self.is_full = False
        self.hangs = False  # no sync ends
        self.spares_database = False  # only the log thread's syncs hang, as if the log had its own disk
        self.spares_log = False  # all syncs but those hang
        self.is_frozen = False  # writes and changes of names hang too
        self.log_delay_seconds = 0.0  # some of the log thread's syncs take up to this much longer
        self.failing_sync: tuple[str, int] | None = None  # an ending of paths, and how many succeed before it
        self.is_broken = False  # every write fails
        self.is_smb_share = False  # a rename onto an open file fails, and deletes that file

    def format(self) -> None:
        """Create its directories."""
        self.root.mkdir(parents=True)
        self._trash.mkdir()

    @property
    def is_slow(self) -> bool:
        return self.sync_seconds() + self.log_delay_seconds > SYNC_SECONDS_MAX

    @property
    def is_small(self) -> bool:
        return self.size_bytes < PLENTY_BYTES

    def leave_free(self, free_bytes: int) -> None:
        """Set its size so that this much is free now."""
        self.size_bytes = self._used_bytes() + free_bytes

    def refuses(self, growth_bytes: int) -> bool:
        """`is_full` does not show in the free space, like a user's quota."""
        return growth_bytes > (0 if self.is_full else self.free_bytes())

    def free_bytes(self) -> int:
        return max(self.size_bytes - self._used_bytes(), 0) if self.is_small else PLENTY_BYTES

    def _used_bytes(self) -> int:
        """Count whole pages. The lengths of some notes depend on the name of the temporary directory."""
        sizes = [path.stat().st_size for path in self.root.rglob("*") if path.is_file()]
        return sum(size + -size % 4096 for size in sizes)

    def be_quick(self) -> None:
        self.sync_seconds = _quick

    def hang(self, part: str) -> None:
        """Let one of the `PARTS` hang, and no other."""
        self.hangs = True
        self.spares_database, self.spares_log = part == "log", part == "database"
        self.is_frozen = part == "file system"

    def end_hang(self) -> None:
        self.hangs = self.spares_database = self.spares_log = self.is_frozen = False

    def log_sync_seconds(self) -> float:
        is_delayed = self.log_delay_seconds > 0 and self._random.random() < 0.5
        return self.sync_seconds() + (self.log_delay_seconds * self._random.random() if is_delayed else 0.0)

    def step(self) -> None:
        """Call before each change. It raises if the disk is broken or the power fails now."""
        if self.is_broken:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        if self.cut_after >= 0:
            self.cut_after -= 1
            if self.cut_after < 0:
                self.on_cut()
                raise PowerCut

    def part(self, least: int, most: int) -> int:
        """How many bytes of a write a full disk takes, less than `most`."""
        return self._random.randrange(least, most)

    def file(self, path: str) -> _File:
        return self._files.get(path) or self._files.setdefault(path, _File())

    def sync(self, path: str) -> None:
        """Make a file's changes durable. Raise OSError if this is the `failing_sync`."""
        if self.failing_sync is not None and path.endswith(self.failing_sync[0]):
            ending, before = self.failing_sync
            self.failing_sync = (ending, before - 1) if before else None
            if not before:
                self._write_back(path, self._random.choice((0.5, 1.0)))
                raise OSError(errno.EIO, os.strerror(errno.EIO))
        self._write_back(path, 0.0)

    def fail_write_back(self) -> None:
        """Fail to write what a killed process has left unsynced. Nobody gets the error."""
        for path in list(self._files):
            self._write_back(path, self._random.choice((0.5, 1.0)))

    def _write_back(self, path: str, lost: float) -> None:
        """Leave each changed sector unwritten with the probability `lost`."""
        file = self._files.pop(path, None)
        if file is None or not (lost or self._unwritten.get(path)):
            return
        unwritten = self._unwritten.setdefault(path, {})
        for sector, old in sorted(file.sectors().items()):
            if self._random.random() < lost:
                unwritten.setdefault(sector, old)
            else:
                unwritten.pop(sector, None)

    def drop_cached(self, path: str, length: int) -> None:
        """Revert the unwritten sectors among a file's first `length` bytes."""
        unwritten = self._unwritten.get(path)
        if not unwritten:
            return
        size = os.path.getsize(path)
        with open(path, "r+b") as opened:
            for sector in [each for each in unwritten if each * SECTOR < min(length, size)]:
                opened.seek(sector * SECTOR)
                opened.write(unwritten.pop(sector).ljust(SECTOR, b"\0")[: size - sector * SECTOR])

    def renamed(self, directory: str, undo: Callable[[str], object]) -> None:
        self._count += 1
        self._names.setdefault(directory, []).append(_Change(self._count, undo))

    def directory_synced(self, directory: str) -> None:
        self._names.pop(directory, None)

    def move(self, old: str, new: str) -> None:
        """Move the records of a path, and of everything below it, to a new path."""
        for path in [path for path in self._files if path == old or path.startswith(old + "/")]:
            self._files[new + path[len(old) :]] = self._files.pop(path)
        for path in [path for path in self._unwritten if path == old or path.startswith(old + "/")]:
            self._unwritten[new + path[len(old) :]] = self._unwritten.pop(path)
        for path in [path for path in self._names if path == old or path.startswith(old + "/")]:
            self._names[new + path[len(old) :]] = self._names.pop(path)
        for path in [path for path in self.locks if path == old or path.startswith(old + "/")]:
            self.locks[new + path[len(old) :]] = self.locks.pop(path)

    def discard(self, path: str) -> str:
        """Move a deleted file aside so that it can be restored. Return its new path."""
        self._count += 1
        kept = str(self._trash / str(self._count))
        os.rename(path, kept)
        self.move(path, kept)
        return kept

    def lose_power(self) -> None:
        """Revert a random part of the unsynced changes."""
        rnd = self._random
        for path, file in self._files.items():
            self._revert(path, file, rnd.random())
        for path in self._unwritten:
            self.drop_cached(path, PLENTY_BYTES)
        lost: list[tuple[int, str, _Change]] = []
        for directory, changes in self._names.items():
            survive = rnd.randint(0, len(changes))
            lost += [(-change.number, directory, change) for change in changes[survive:]]
        for _, directory, change in sorted(lost, key=lambda item: item[0]):
            if os.path.isdir(directory):  # the directory itself may have been lost
                change.undo(directory)
        self.forget()

    def empty(self) -> None:
        shutil.rmtree(self.root)
        self.root.mkdir()
        self.forget()

    def image(self) -> dict[str, bytes | None]:
        """All files by their paths, as a snapshot of a volume has them. None stands for a directory."""
        return {
            str(path): None if path.is_dir() else path.read_bytes() for path in sorted(self.root.rglob("*"))
        }

    def put_back(self, image: dict[str, bytes | None]) -> None:
        """Write an image to this disk, which must be empty."""
        for path, data in image.items():
            if data is None:
                os.mkdir(path)
            else:
                Path(path).write_bytes(data)

    def forget(self) -> None:
        """Treat the current state as durable."""
        self._files.clear()
        self._unwritten.clear()
        self._names.clear()
        self.cut_after = -1
        for path in self._trash.iterdir():
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()

    def _revert(self, path: str, file: _File, lost: float) -> None:
        """Revert each unsynced sector with the probability `lost`."""
        rnd = self._random
        with open(path, "r+b") as opened:
            for sector, old in sorted(file.sectors().items()):
                if rnd.random() < lost:
                    opened.seek(sector * SECTOR)
                    opened.write(old.ljust(SECTOR, b"\0"))
            if file.length >= 0 and rnd.random() < lost:
                opened.truncate(file.length)


def _quick() -> float:
    return 0.001


class SimulatedFiles(OsFiles):
    """One process's `Files`. `spent` is disk time not yet charged to the loop or a thread."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._fds: dict[int, str] = {}
        self._maps: dict[int, mmap.mmap | None] = {}  # by descriptor; None after its first write
        self.spent = 0.0
        self.changes = 0
        self.on_wait: Callable[[], object] = lambda: None  # before each call that may hang
        self.dead = False
        self.seen_free: list[int] = []  # the result of each measurement

    def kill(self) -> None:
        self.dead = True
        for fd in list(self._fds):
            self.close(fd)

    def _step(self) -> None:
        if self.dead:
            raise PowerCut
        self.changes += 1
        self.on_wait()
        self._disk.step()

    def open(
        self,
        path: str,
        *,
        write: bool = False,
        create: bool = False,
        exclusive: bool = False,
        truncate: bool = False,
    ) -> int:
        if self.dead:
            raise PowerCut
        self.on_wait()
        is_new = create and not os.path.lexists(path)
        if is_new or truncate:
            self._step()
        if truncate and not is_new:
            self._keep_all(path)
            self._maps.clear()
        fd = super().open(path, write=write, create=create, exclusive=exclusive, truncate=truncate)
        if is_new:
            name = os.path.basename(path)
            self._disk.renamed(os.path.dirname(path), lambda directory: os.unlink(f"{directory}/{name}"))
        self._fds[fd] = path
        return fd

    def close(self, fd: int) -> None:
        if fd in self._fds:
            self.funlock(fd)
            del self._fds[fd]
            self._maps.pop(fd, None)
            super().close(fd)

    def mmap(self, fd: int, length: int) -> Map:
        return self._disk.map_type(fd, length)

    def volume(self, path: str) -> Volume:
        self.seen_free.append(self._disk.free_bytes())
        return Volume(0, self.seen_free[-1])

    def lock(self, fd: int) -> bool:
        return self._disk.locks.setdefault(self._fds[fd], self) is self

    def flock(self, fd: int, *, shared: bool = False) -> bool:
        return self.lock(fd)

    def funlock(self, fd: int) -> None:
        if self._disk.locks.get(self._fds[fd]) is self:
            del self._disk.locks[self._fds[fd]]

    def pwrite(self, fd: int, data: Data, offset: int) -> None:
        self._step()
        if not len(data):
            return
        end = offset + len(data)
        if self._overwrite(fd, data, offset, end):
            return
        fits = len(data)
        if self._disk.refuses(end - self.size(fd)):
            fits = self._disk.part(max(self.size(fd) - offset, 0), fits)
        if fits:
            self._keep(fd, offset, offset + fits)
            super().pwrite(fd, data[:fits], offset)
        if fits < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _overwrite(self, fd: int, data: Data, start: int, end: int) -> bool:
        """Write through a map, which saves two system calls. Return False unless the bytes exist already."""
        mapped = self._maps.get(fd)
        if mapped is None or end > len(mapped):
            if fd not in self._maps or end > self.size(fd):
                self._maps[fd] = mapped
                return False
            mapped = self._maps[fd] = mmap.mmap(fd, 0)
        low, high = start - start % SECTOR, end + -end % SECTOR
        self._disk.file(self._fds[fd]).overwritten.append((low, high, mapped[low:high]))
        mapped[start:end] = data
        return True

    def pwritev(self, fd: int, parts: Sequence[Data], offset: int) -> None:
        self.pwrite(fd, b"".join(parts), offset)

    def truncate(self, fd: int, length: int) -> None:
        self._step()
        size = self.size(fd)
        if length - size > self._disk.free_bytes():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        if length < size:
            self._keep(fd, length, size)
            self._maps.clear()
        self._keep_length(fd, size)
        super().truncate(fd, length)

    def preallocate(self, fd: int, length: int) -> None:
        self._step()
        size = self.size(fd)
        if length <= size:
            return
        if self._disk.refuses(length - size):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._keep_length(fd, size)
        os.ftruncate(fd, length)

    def _keep(self, fd: int, start: int, end: int) -> None:
        """Remember the sectors in this range before they change."""
        start, end = start - start % SECTOR, end + -end % SECTOR
        self._disk.file(self._fds[fd]).overwritten.append((start, end, os.pread(fd, end - start, start)))

    def _keep_length(self, fd: int, size: int) -> None:
        file = self._disk.file(self._fds[fd])
        if file.length < 0:
            file.length = size

    def _keep_all(self, path: str) -> None:
        with open(path, "rb") as opened:
            data = opened.read()
        file = self._disk.file(path)
        file.overwritten.append((0, len(data), data))
        if file.length < 0:
            file.length = len(data)

    def fdatasync(self, fd: int) -> None:
        self._step()
        self.spent += self._disk.sync_seconds()
        self._disk.sync(self._fds[fd])

    def fsync(self, fd: int) -> None:
        self.fdatasync(fd)

    def forget_unwritten(self, path: str, length: int) -> None:
        self._disk.drop_cached(path, length)

    def write_back(self, fd: int, offset: int, length: int) -> None:
        """A hint; nothing is promised."""

    def mkdir(self, path: str, *, parents: bool = False) -> None:
        above = os.path.dirname(path)
        if parents and not os.path.isdir(above):
            self.mkdir(above, parents=True)
        if parents and os.path.isdir(path):
            return
        self._step()
        super().mkdir(path)
        name = os.path.basename(path)
        self._disk.renamed(above, lambda directory: shutil.rmtree(f"{directory}/{name}"))

    def rename(self, old: str, new: str) -> None:
        above, old_name, new_name = os.path.dirname(new), os.path.basename(old), os.path.basename(new)
        if os.path.dirname(old) != above:
            raise NotImplementedError("nothing moves between directories")
        if self._disk.is_smb_share and new in self._fds.values():
            self.unlink(new)
            raise OSError(errno.EACCES, os.strerror(errno.EACCES), old)
        self._step()
        disk = self._disk
        replaced = disk.discard(new) if os.path.lexists(new) else None
        super().rename(old, new)
        disk.move(old, new)
        for fd, path in self._fds.items():
            if path == new and replaced is not None:
                self._fds[fd] = replaced
            elif path == old or path.startswith(old + "/"):
                self._fds[fd] = new + path[len(old) :]

        def undo(directory: str) -> None:
            os.rename(f"{directory}/{new_name}", f"{directory}/{old_name}")
            if replaced is not None:
                os.rename(replaced, f"{directory}/{new_name}")

        disk.renamed(above, undo)
        if new_name.endswith(".snap.db"):
            disk.on_received()

    def unlink(self, path: str) -> None:
        self._step()
        kept = self._disk.discard(path)
        for fd, opened in self._fds.items():
            if opened == path:
                self._fds[fd] = kept
        name = os.path.basename(path)
        self._disk.renamed(os.path.dirname(path), lambda directory: os.rename(kept, f"{directory}/{name}"))

    def rmdir(self, path: str) -> None:
        self._step()
        if os.listdir(path):
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), path)
        kept = self._disk.discard(path)
        name = os.path.basename(path)
        self._disk.renamed(os.path.dirname(path), lambda directory: os.rename(kept, f"{directory}/{name}"))

    def fsync_dir(self, path: str) -> None:
        self._step()
        self.spent += self._disk.sync_seconds()
        self._disk.directory_synced(path)
