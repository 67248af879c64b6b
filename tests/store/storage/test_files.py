"""Tests `OsFiles`, mostly its fallbacks on systems that lack a feature."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.store.storage import files
from pyetcd.store.storage.files import OsFiles


@pytest.fixture
def opened(tmp_path: Path) -> Iterator[tuple[int, int]]:
    """One file, opened twice."""
    name = str(tmp_path / "file")
    both = OsFiles().open(name, create=True), OsFiles().open(name, write=True)
    yield both
    for each in both:
        os.close(each)


def test_the_first_to_lock_a_file_has_it_also_where_the_kernel_lacks_the_kind_of_lock(
    opened: tuple[int, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fcntl, "F_OFD_SETLK", 999)  # the kernel answers EINVAL, as gVisor does
    assert OsFiles().lock(opened[0])
    assert not OsFiles().lock(opened[1])


def test_preallocation_reserves_space(opened: tuple[int, int]) -> None:
    OsFiles().preallocate(opened[0], 1 << 20)
    assert os.fstat(opened[0]).st_size == 1 << 20
    assert os.fstat(opened[0]).st_blocks * 512 >= 1 << 20
    OsFiles().preallocate(opened[0], 1)
    assert os.fstat(opened[0]).st_size == 1 << 20


def test_a_failed_preallocation_raises_its_errno() -> None:
    ends = os.pipe()
    with pytest.raises(OSError, match="Illegal seek") as refused:
        OsFiles().preallocate(ends[1], 1)
    assert refused.value.errno == errno.ESPIPE
    for each in ends:
        os.close(each)


def test_a_file_system_that_reserves_nothing_gets_the_length_and_no_writes(
    opened: tuple[int, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    def cannot(fd: int, length: int) -> None:
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))

    monkeypatch.setattr(files, "fallocate", cannot)
    OsFiles().preallocate(opened[0], 1 << 20)
    assert os.fstat(opened[0]).st_size == 1 << 20
    assert os.fstat(opened[0]).st_blocks == 0


def test_writing_back_leaves_the_pages_in_memory(opened: tuple[int, int]) -> None:
    fd, size, pages = opened[0], os.sysconf("SC_PAGESIZE"), range(64)
    OsFiles().pwrite(fd, bytes(len(pages) * size), 0)
    OsFiles().fsync(fd)
    OsFiles().write_back(fd, 0, len(pages) * size)
    assert len(OsFiles().mmap(fd, len(pages) * size).absent(pages, size)) < len(pages)
