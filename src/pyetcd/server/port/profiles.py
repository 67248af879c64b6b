"""Produces text profiles of the running process: CPU time, allocations, and task and thread stacks.

CPU time is sampled as in Go: SIGPROF fires for every 10 ms of CPU used, and its handler records the loop's
stack. (A sampling thread would only get to run while the loop waits.) There is no cost unless a profile is
running. Compiled code has no frames, so its time and its allocations are attributed to its Python caller. The
time of other threads is attributed to whatever the loop was doing.
"""

from __future__ import annotations

import asyncio
import io
import signal
import sys
import traceback
import tracemalloc
from collections import Counter
from collections.abc import Iterable, Mapping
from types import FrameType
from typing import Final

SAMPLES_A_SECOND: Final = 100
DEPTH_MAX: Final = 100
SITES_MAX: Final = 100
ALLOCATION_FRAMES: Final = 12
LIMITS_OF_SITES: Final = (
    "The sites below have only what Python allocated during the interval. Older memory and the buffers of\n"
    "connections are missing. Compiled modules have no frames, so what the store, raft and the leases\n"
    "allocate is charged to the interpreted line that called them, which is mostly `turn.run`.\n\n"
)


class Sampler:
    """Counts how often each stack of the main thread is seen. Call `begin` and `end` on that thread."""

    def __init__(self) -> None:
        self._seen: Counter[tuple[str, ...]] = Counter()

    def begin(self) -> None:
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, 1 / SAMPLES_A_SECOND, 1 / SAMPLES_A_SECOND)

    def _sample(self, number: int, frame: FrameType | None) -> None:
        self._seen[tuple(_names(frame))] += 1

    def end(self) -> bytes:
        """Stop, and return a line per stack: its frames, outermost first and joined by `;`, and its count."""
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, signal.SIG_IGN)  # by default a late signal would kill the process
        lines = (f"{';'.join(stack)} {times}\n" for stack, times in self._seen.most_common())
        return "".join(lines).encode()


def _names(frame: FrameType | None) -> list[str]:
    names: list[str] = []
    while frame is not None and len(names) < DEPTH_MAX:
        code = frame.f_code
        names.append(f"{frame.f_globals.get('__name__', '?')}.{code.co_name}:{frame.f_lineno}")
        frame = frame.f_back
    names.reverse()
    return names


def stacks(tasks: Iterable[asyncio.Task[object]]) -> bytes:
    """Return the stack of every task and thread."""
    text = io.StringIO()
    named = sorted(tasks, key=lambda task: task.get_name())
    text.write(f"tasks: {len(named)}\n\n")
    for task in named:
        task.print_stack(file=text)
        text.write("\n")
    frames = sys._current_frames()
    text.write(f"threads: {len(frames)}\n\n")
    for number, frame in frames.items():
        text.write(f"thread {number}\n")
        text.writelines(traceback.format_stack(frame))
        text.write("\n")
    return text.getvalue().encode()


def begin_allocations() -> bool:
    """Start tracing allocations. Return False if tracing is already on."""
    if tracemalloc.is_tracing():
        return False
    tracemalloc.start(ALLOCATION_FRAMES)
    return True


def end_allocations() -> tracemalloc.Snapshot:
    """Stop tracing, and return the traced allocations that are still live."""
    snapshot = tracemalloc.take_snapshot()
    tracemalloc.stop()
    return snapshot


def parts(before: Mapping[str, int], after: Mapping[str, int]) -> str:
    """Format the bytes of each part and their change, largest first. Without parts, the text is empty."""
    if not after:
        return ""
    ordered = sorted(after.items(), key=lambda part: -part[1])
    rows = [f"{name:<10}{size:>14}{size - before[name]:>+14}\n" for name, size in ordered]
    return "".join([f"{'part':<10}{'bytes':>14}{'change':>14}\n", *rows, "\n"])


def allocations(snapshot: tracemalloc.Snapshot, of_parts: str = "") -> bytes:
    """Format allocations by call site, largest first. `of_parts` goes between their sum and the sites."""
    found = snapshot.statistics("traceback")
    total = sum(each.size for each in found)
    lines = [
        f"{total} bytes in {sum(each.count for each in found)} blocks are held\n\n",
        of_parts,
        LIMITS_OF_SITES,
    ]
    for each in found[:SITES_MAX]:
        lines.append(f"{each.size} bytes in {each.count} blocks\n")
        lines += [f"  {line.strip()}\n" for line in each.traceback.format()]
    return "".join(lines).encode()
