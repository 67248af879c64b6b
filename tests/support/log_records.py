"""Finds an entry's record in the files of a log."""

from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal import LogEntry
from pyetcd.store.storage.wal.scan import read_segment
from pyetcd.store.storage.wal.segments import list_segments


def locate(files: Files, directory: str, index: int) -> tuple[str, int]:
    """Return the file and the offset of the last record of the entry at `index`."""
    for segment in reversed(list_segments(files, directory)):
        fd = files.open(segment.path)
        try:
            read = read_segment(files, segment, fd, LogEntry)
        finally:
            files.close(fd)
        offsets = {entry.index: offset for entry, offset in zip(read.entries, read.offsets, strict=True)}
        if index in offsets:
            return segment.path, offsets[index]
    raise IndexError(f"no entry {index} in the log")
