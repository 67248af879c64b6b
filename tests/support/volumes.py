"""A real file system on a loop device, which a test can freeze, fill, or let fail like a full thin volume.

The device is a file in a tmpfs, the *pool*. A write to a hole of that file fails while the pool is full.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from pyetcd.store.storage import linux_cache
from tests.support.missing import missing, need_program

KINDS = ("ext4", "xfs")
BLOCK = 4096
_SIZE_BYTES = 320 << 20  # XFS needs 300 MB
_MKFS = {"ext4": ("e2fsprogs", f"-b{BLOCK}"), "xfs": ("xfsprogs", f"-bsize={BLOCK}")}

Extent = tuple[int, int]  # an offset in the device, and a length


class Volume:
    """A mounted file system at `path`."""

    def __init__(self, path: Path, device: Path) -> None:
        self.path = path
        self._device = device

    def reboot(self) -> None:
        """Lose the page cache. No file may be open."""
        _run("umount", self.path)
        _run("mount", "-o", "loop", self._device, self.path)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Let every change hang. A process that hangs so cannot even be killed."""
        assert self.path.is_mount()
        _run("fsfreeze", "--freeze", self.path)
        try:
            yield
        finally:
            _run("fsfreeze", "--unfreeze", self.path)

    @contextmanager
    def full(self) -> Iterator[None]:
        """Take all free space."""
        assert self.path.is_mount()
        filler = self.path / "filler"
        _fill(filler)
        try:
            yield
        finally:
            filler.unlink()

    @contextmanager
    def failing(self, extents: Iterable[Extent]) -> Iterator[None]:
        """Let writes to these blocks fail. They keep what they hold. Nothing may be writing them yet."""
        filler = self._device.with_name("filler")
        with self._device.open("r+b") as device:
            kept = {at: os.pread(device.fileno(), length, at) for at, length in extents}
            for at, data in kept.items():
                _run("fallocate", "--punch-hole", "--offset", at, "--length", len(data), self._device)
            _fill(filler)
            try:
                yield
            finally:
                filler.unlink()
                for at, data in kept.items():
                    os.pwrite(device.fileno(), data, at)


def extents_of(path: Path, start: int = 0, end: int = _SIZE_BYTES) -> list[Extent]:
    """Sync a file, and return where this range of it lies."""
    with path.open("rb") as file:
        os.fsync(file)
        return [
            (device_offset + max(start - first, 0), min(first + length, end) - max(first, start))
            for first, device_offset, length, _ in linux_cache.extents(file.fileno())
            if first < end and first + length > start
        ]


@contextmanager
def mounted(directory: Path, kind: str, size_bytes: int = _SIZE_BYTES) -> Iterator[Volume]:
    """Make and mount a file system of one of the `KINDS` below `directory`."""
    package, block_size = _MKFS[kind]
    need_program("mount", "mount")
    need_program(f"mkfs.{kind}", package)
    pool, path = directory / "pool", directory / "volume"
    device = pool / "device"
    with ExitStack() as undo:
        _mount(undo, pool, "-t", "tmpfs", "-o", f"size={size_bytes + (1 << 20)}", "pool")
        _run("truncate", "--size", size_bytes, device)
        _run(f"mkfs.{kind}", "-q", block_size, device)
        _run("fallocate", "--length", size_bytes, device)
        _mount(undo, path, "-o", "loop", str(device))
        yield Volume(path, device)


def _fill(path: Path) -> None:
    with suppress(OSError), path.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))


def _mount(undo: ExitStack, path: Path, *arguments: str) -> None:
    path.mkdir()
    result = subprocess.run(["mount", *arguments, path], capture_output=True, text=True)
    if result.returncode:
        missing("root", f"mounting needs root with CAP_SYS_ADMIN, and loop devices: {result.stderr.strip()}")
    undo.callback(_run, "umount", "--lazy", path)


def _run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True)
