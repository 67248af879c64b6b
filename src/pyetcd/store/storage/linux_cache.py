"""The system calls behind `OsFiles.forget_unwritten`. `page_cache` says why a start needs them."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyetcd._native import Map
from pyetcd.base import logs

_FOLIO_BYTES = 2 << 20  # Linux caches up to this much as a unit, and drops only whole units
_COMPARED_BYTES = 256 << 10
_FIEMAP = 0xC020660B
_FIEMAP_HEAD = struct.Struct("QQ8xI4x")  # start, length, room for extents
_FIEMAP_EXTENT = struct.Struct("QQQ16xI12x")
_EXTENTS_AT_ONCE = 256
_UNALLOCATED, _UNWRITTEN = 0x4, 0x800  # FIEMAP_EXTENT_DELALLOC and FIEMAP_EXTENT_UNWRITTEN
_STUCK = (
    "the page cache holds data that a failed write has kept from the disk. "
    "Stop the programs that have mapped this file, or restart the machine"
)

_log = logs.get("storage")


class Extent(NamedTuple):
    """A range of a file, and where it lies on the device."""

    start: int
    device_offset: int
    length: int
    flags: int


def drop_cached(path: str, length: int) -> list[Extent]:
    """Drop the first `length` bytes of a synced file from the cache, and all that was never written.

    Return the extents that have no blocks in spite of the sync.
    """
    with open(path, "rb", buffering=0) as file:
        fd = file.fileno()
        _drop(fd, 0, length)
        unwritten = [extent for extent in extents(fd) if extent.flags & (_UNALLOCATED | _UNWRITTEN)]
        for extent in unwritten:
            _drop(fd, extent.start, extent.start + extent.length)
    return [extent for extent in unwritten if extent.flags & _UNALLOCATED]


def zero_unreadable(path: str, extent: Extent) -> None:
    """Write zeros where an extent without blocks cannot be read, and log that.

    ext4 may take blocks back when their first write fails. They give EIO until the next mount, and zeros from
    then on. A bad sector has its block, and so is never overwritten here.
    """
    zeroed = 0
    with open(path, "r+b", buffering=0) as file:
        fd = file.fileno()
        end = min(extent.start + extent.length, os.fstat(fd).st_size)
        for offset in range(extent.start, end, mmap.PAGESIZE):
            length = min(mmap.PAGESIZE, end - offset)
            try:
                os.pread(fd, length, offset)
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                zeroed += os.pwrite(fd, bytes(length), offset)
        os.fsync(fd)
    if zeroed:
        fields = {"path": path, "offset": extent.start, "bytes": zeroed}
        _log.warn("wrote zeros where a failed write has left a file without blocks", fields)


def check_cached(path: str, length: int) -> None:
    """Raise OSError if the cache still has pages of the first `length` bytes that differ from the disk."""
    with open(path, "rb", buffering=0) as file:
        fd = file.fileno()
        if not _equals_disk(fd, path, _cached_parts(fd, length)):
            raise OSError(errno.EIO, _STUCK, path)


def extents(fd: int) -> Iterator[Extent]:
    """Yield a file's extents in order, or none if its file system does not tell them."""
    start, size = 0, os.fstat(fd).st_size
    while start < size:
        buffer = bytearray(_FIEMAP_HEAD.size + _EXTENTS_AT_ONCE * _FIEMAP_EXTENT.size)
        _FIEMAP_HEAD.pack_into(buffer, 0, start, size - start, _EXTENTS_AT_ONCE)
        try:
            fcntl.ioctl(fd, _FIEMAP, buffer)
        except OSError:
            return
        for extent in map(Extent._make, _FIEMAP_EXTENT.iter_unpack(buffer[_FIEMAP_HEAD.size :])):
            if not extent.length:
                return
            yield extent
            start = extent.start + extent.length


def _drop(fd: int, start: int, end: int) -> None:
    start, end = start - start % _FOLIO_BYTES, end + -end % _FOLIO_BYTES
    os.posix_fadvise(fd, start, end - start, os.POSIX_FADV_DONTNEED)


def _cached_parts(fd: int, length: int) -> list[int]:
    """Return the offsets of the parts of `_COMPARED_BYTES` that have a page in the cache."""
    length, size = min(length, os.fstat(fd).st_size), mmap.PAGESIZE
    pages = range(-(-length // size))
    cached = set(pages).difference(Map(fd, length).absent(pages, size)) if pages else ()
    return sorted({page * size // _COMPARED_BYTES * _COMPARED_BYTES for page in cached})


def _equals_disk(fd: int, path: str, offsets: Sequence[int]) -> bool:
    """Whether these parts read the same past the cache. True if the file system has no way past it."""
    try:
        direct = os.open(path, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
        with open(direct, "rb", buffering=0), mmap.mmap(-1, _COMPARED_BYTES) as aligned:
            for offset in offsets:
                length = os.preadv(direct, [aligned], offset)
                if aligned[:length] != os.pread(fd, _COMPARED_BYTES, offset):
                    return False
    except OSError as error:
        return error.errno != errno.EIO
    return True
