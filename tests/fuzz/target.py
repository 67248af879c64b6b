"""What a fuzz target is, and the bounds that hold for every one."""

from __future__ import annotations

import time
import tracemalloc
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

FOUND = Path(__file__).parent / "found"

MEMORY_BYTES = 1 << 20  # for any input
MEMORY_BYTES_PER_BYTE = 400  # two bytes can make several objects
CPU_SECONDS = 1.0  # for any input
CPU_SECONDS_PER_BYTE = 100e-6  # the fuzzer's tracing slows the code down a hundredfold
STRETCHED_BYTES = 1 << 15
STRETCH_EVERY = 1024


class Target(NamedTuple):
    """`run` returns if its input was properly accepted or refused, and raises otherwise."""

    run: Callable[[bytes], None]
    seeds: Sequence[bytes]
    input_bytes_max: int = 2048
    words: Sequence[bytes] = ()  # that the fuzzer inserts


def failed_once(name: str) -> list[Path]:
    return sorted((FOUND / name).glob("*"))


@contextmanager
def traced() -> Iterator[None]:
    """`within_memory` needs this. Use it once for all inputs, because each start of tracemalloc leaks."""
    tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()


def within_memory(target: Target, data: bytes) -> None:
    assert tracemalloc.is_tracing()
    tracemalloc.reset_peak()
    before, _ = tracemalloc.get_traced_memory()
    target.run(data)
    peak = tracemalloc.get_traced_memory()[1] - before
    assert peak <= MEMORY_BYTES + MEMORY_BYTES_PER_BYTE * len(data), (
        f"{len(data)} bytes took {peak} of memory"
    )


def within_bounds(target: Target, data: bytes) -> None:
    """Run `data` and, for one input in `STRETCH_EVERY`, its long form."""
    for each in (data, stretched(data)) if zlib.crc32(data) % STRETCH_EVERY == 0 else (data,):
        began = time.thread_time()
        within_memory(target, each)
        took = time.thread_time() - began
        assert took <= CPU_SECONDS + CPU_SECONDS_PER_BYTE * len(each), f"{len(each)} bytes took {took:.1f} s"


def stretched(data: bytes) -> bytes:
    """Repeat a piece of `data`. A fuzzer prefers short inputs, which hide a cost that grows by the square."""
    choice = zlib.adler32(data)
    start = choice % (len(data) + 1)
    piece = data[start : start + 1 + (choice >> 16) % 32] or b"\0"
    return data[:start] + piece * (STRETCHED_BYTES // len(piece)) + data[start:]
