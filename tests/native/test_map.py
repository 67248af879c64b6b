"""The features of the native memory map that Python's `mmap` lacks."""

from __future__ import annotations

import gc
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd._native import Map
from tests.support.missing import missing

PAGE = 4096


@pytest.fixture
def file(tmp_path: Path) -> Iterator[int]:
    """A descriptor of eight pages, each full of its number."""
    (tmp_path / "file").write_bytes(b"".join(bytes([number]) * PAGE for number in range(8)))
    fd = os.open(tmp_path / "file", os.O_RDWR)
    yield fd
    os.close(fd)


def test_slices_are_the_files_bytes(file: int) -> None:
    map = Map(file, 4 * PAGE)
    assert len(map) == 4 * PAGE
    assert map[PAGE - 1 : PAGE + 1] == b"\0\1"
    assert map[-1:] == b"\3"
    assert map[4 * PAGE :] == b""
    os.pwrite(file, b"new", PAGE)
    assert map[PAGE : PAGE + 4] == b"new\1"
    with pytest.raises(ValueError, match="in one piece"):
        map[::2]


@pytest.mark.parametrize("length", [0, 8 * PAGE + 1])
def test_nothing_beyond_the_end_of_the_file_is_mapped(file: int, length: int) -> None:
    with pytest.raises(ValueError, match="shorter"):
        Map(file, length)


def test_it_grows_with_the_file_which_it_leaves_alone(file: int) -> None:
    map = Map(file, 8 * PAGE)
    os.ftruncate(file, 5000 * PAGE)
    changed = os.fstat(file).st_ctime_ns
    map.grow(5000 * PAGE)
    assert len(map) == 5000 * PAGE
    assert map[7 * PAGE : 7 * PAGE + 1] + map[-1:] == b"\7\0"
    assert os.fstat(file).st_ctime_ns == changed


def test_the_map_does_not_move_while_a_buffer_is_exported(file: int) -> None:
    map = Map(file, 2 * PAGE)
    view = memoryview(map)
    assert view.readonly
    with pytest.raises(BufferError):
        map.grow(4 * PAGE)
    view.release()
    map.grow(4 * PAGE)
    view = memoryview(map)
    del map
    gc.collect()
    assert view[3 * PAGE] == 3, "the view keeps it"


def test_other_threads_read_the_file_itself(file: int) -> None:
    map = Map(file, 2 * PAGE)
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(map.read, PAGE - 1, 3).result() == b"\0\1\1"
        assert thread.submit(map.read, 8 * PAGE - 1, 3).result() == b"\7", "fewer at its end"


def test_it_tells_which_pages_are_absent_and_fetches_them(tmp_path: Path) -> None:
    fd = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    os.ftruncate(fd, 64 * PAGE)
    map = Map(fd, 64 * PAGE)
    pages = list(range(64))
    if not map.absent(pages, PAGE):
        missing("disk", "the temporary directory is in memory: set TMPDIR to one on a disk")
    used = bytearray(64)
    assert not map.has(0, 64, PAGE, used)
    map.fetch([3, 40], PAGE)
    assert {3, 40}.isdisjoint(map.absent(pages, PAGE))
    map.fetch(pages, PAGE)
    assert map.absent(pages, PAGE) == []
    assert map.has(0, 64, PAGE, used)
    os.ftruncate(fd, 128 * PAGE)
    map.grow(128 * PAGE)
    assert map.absent([*pages, 127], PAGE) == [127]
    assert map.has(0, 64, PAGE, used)
    assert not map.has(0, 128, PAGE, bytearray(128))
    free = bytearray(64) + b"\1" * 64
    assert map.has(0, 128, PAGE, free), "what is free need not be there"
    os.close(fd)


def test_pages_far_beyond_the_map_are_ignored(file: int) -> None:
    """A damaged page may name any; who reads it finds that out."""
    assert Map(file, 2 * PAGE).absent([2, 1 << 62, (1 << 64) - 1], PAGE) == []


def test_absent_pages_are_the_same_whether_asked_for_together_or_alone(tmp_path: Path) -> None:
    fd = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    os.ftruncate(fd, 512 * PAGE)
    map = Map(fd, 512 * PAGE)
    for page in (5, 7, 300):
        os.pwrite(fd, b"x" * PAGE, page * PAGE)  # dirty pages stay in memory
    asked = [400, 300, 7, 6, 5, 6, 511, 512, 301]
    assert map.absent(asked, PAGE) == [page for page in asked if map.absent([page], PAGE)]
    assert {5, 7, 300, 512}.isdisjoint(map.absent(asked, PAGE))
    os.close(fd)


def test_the_tails_of_pages_end_with_the_map(file: int) -> None:
    os.pwrite(file, (2).to_bytes(4, "little"), 12)
    assert Map(file, 8 * PAGE).tails([0, 5, 8, 1 << 62], PAGE) == [1, 2, 6, 7]


@pytest.mark.parametrize("length", [0, 8 * PAGE + 1])
def test_it_does_not_grow_beyond_the_end_of_the_file(file: int, length: int) -> None:
    map = Map(file, PAGE)
    with pytest.raises(ValueError, match="shorter"):
        map.grow(length)
    assert len(map) == PAGE


@pytest.mark.parametrize("use", ["map[:1]", "memoryview(map)[0]", "map.tails([0], 4096)", "map.grow(8192)"])
def test_a_forked_child_gets_an_error_instead_of_memory_that_it_lacks(file: int, use: str) -> None:
    program = f"""
import os
from pyetcd._native import Map
map = Map({file}, 4096)
if os.fork() == 0:
    {use}
else:
    os.wait()
    {use}
"""
    done = subprocess.run([sys.executable, "-c", program], pass_fds=[file], capture_output=True, check=True)
    assert done.stderr.endswith(b"ValueError: a forked child does not inherit the map\n")


def test_a_large_map_is_released_whole_with_its_descriptor(file: int, tmp_path: Path) -> None:
    def uses() -> int:
        descriptors = [os.path.realpath(each) for each in Path("/proc/self/fd").iterdir()]
        return (Path("/proc/self/maps").read_text() + " ".join(descriptors)).count(str(tmp_path / "file"))

    os.ftruncate(file, (100 << 20) + PAGE)
    map = Map(file, (100 << 20) + PAGE)
    assert uses() == 3
    del map
    while uses() > 1:
        time.sleep(0.01)
