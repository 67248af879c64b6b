"""Exports the operating system's and the interpreter's statistics of this process as metrics.

The names are those of Prometheus' process collector and of Go's runtime, because etcd's dashboards use both.
Go's metrics report Python's equivalent, as their HELP texts explain: goroutines are asyncio tasks, the heap
is anonymous memory, and the collector is Python's cycle collector. A metric without an equivalent is 0, since
NaN would spoil every sum over members. It is not left out, because etcd's own tests ask for every family.
/proc is read at each scrape, which takes about 200 us. Without it (macOS, a chroot), its figures are 0 too.
"""

from __future__ import annotations

import asyncio
import gc
import os
import resource
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from pyetcd.base.metrics import Family, Number, Registry, go_number
from pyetcd.base.runtime.version import IN_PLACE_OF_GO
from pyetcd.config.processor_limit import usable_processors
from pyetcd.store.storage.files import Files

_TICKS: Final = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_PAUSES_KEPT: Final = 256
_QUANTILES: Final = (0.0, 0.25, 0.5, 0.75, 1.0)
_ONLY_IN_GO: Final = (
    "go_gc_gogc_percent",
    "go_gc_gomemlimit_bytes",
    "go_memstats_alloc_bytes_total",
    "go_memstats_buck_hash_sys_bytes",
    "go_memstats_frees_total",
    "go_memstats_gc_sys_bytes",
    "go_memstats_mallocs_total",
    "go_memstats_mcache_inuse_bytes",
    "go_memstats_mcache_sys_bytes",
    "go_memstats_mspan_inuse_bytes",
    "go_memstats_mspan_sys_bytes",
    "go_memstats_next_gc_bytes",
    "go_memstats_other_sys_bytes",
    "go_memstats_stack_inuse_bytes",
    "go_memstats_stack_sys_bytes",
)


class Pauses(Family):
    """Measures garbage collection pauses through `gc.callbacks`, at two calls of 0.2 us per collection."""

    kind = "summary"

    def __init__(self, name: str, text: str, clock: Callable[[], float], unix: Callable[[], float]) -> None:
        super().__init__(name, text)
        self.last_at = 0.0  # Unix time
        self._clock = clock
        self._unix = unix
        self._recent: deque[float] = deque(maxlen=_PAUSES_KEPT)
        self._began = 0.0
        self._total = 0.0
        self._count = 0
        self._callback = self._collected
        gc.callbacks.append(self._callback)

    def close(self) -> None:
        """Stop measuring."""
        if self._callback in gc.callbacks:
            gc.callbacks.remove(self._callback)

    def _collected(self, phase: str, info: Mapping[str, int]) -> None:
        if phase == "start":
            self._began = self._clock()
            return
        pause = self._clock() - self._began
        self._recent.append(pause)
        self._total += pause
        self._count += 1
        self.last_at = self._unix()

    def lines(self) -> Iterator[str]:
        ordered = sorted(self._recent)
        for quantile in _QUANTILES:
            value = ordered[round(quantile * (len(ordered) - 1))] if ordered else 0.0
            yield f'{self.name}{{quantile="{go_number(quantile)}"}} {go_number(value)}\n'
        yield f"{self.name}_sum {go_number(self._total)}\n"
        yield f"{self.name}_count {go_number(self._count)}\n"


class ProcessMetrics:
    """Registers the families. `clock`: the loop's; `unix`: seconds since 1970."""

    def __init__(
        self, registry: Registry, files: Files, clock: Callable[[], float], unix: Callable[[], float]
    ) -> None:
        self._files = files
        self._stat: list[bytes] = []
        self._status: dict[bytes, int] = {}
        self._network: list[list[bytes]] = []
        self._refresh()
        self._started = unix()
        if self._stat:
            # The boot time is also in /proc/stat, but hardened services cannot read that.
            self._started += self._of_stat(21) / _TICKS - time.clock_gettime(time.CLOCK_BOOTTIME)
        self.pauses = Pauses(
            "go_gc_duration_seconds", "Time the cycle collector stopped the process.", clock, unix
        )
        registry.add(self.pauses)
        registry.on_scrape(self._refresh)
        for name, (text, read) in {**self._process(), **self._memory()}.items():
            add = registry.counter if name.endswith("_total") else registry.gauge
            add(name, text).read = read
        info = registry.rows("go_info", "gauge", "Python version, in place of Go's.", ("version",))
        info.rows = lambda: [((IN_PLACE_OF_GO,), 1)]

    def close(self) -> None:
        """Stop observing the garbage collector."""
        self.pauses.close()

    def _process(self) -> dict[str, tuple[str, Callable[[], Number]]]:
        return {
            "process_cpu_seconds_total": ("CPU seconds used, user and system.", _cpu_seconds),
            "process_network_receive_bytes_total": ("Bytes received by the host.", lambda: self._bytes(0)),
            "process_network_transmit_bytes_total": ("Bytes sent by the host.", lambda: self._bytes(8)),
            "os_fd_limit": ("Descriptors the process may open.", _descriptor_limit),
            "os_fd_used": ("Descriptors open.", self._descriptors),
            "process_max_fds": ("Descriptors the process may open.", _descriptor_limit),
            "process_open_fds": ("Descriptors open.", self._descriptors),
            "process_resident_memory_bytes": ("Memory in RAM.", lambda: self._of_stat(23) * _PAGE_BYTES),
            "process_virtual_memory_bytes": ("Memory mapped.", lambda: self._of_stat(22)),
            "process_virtual_memory_max_bytes": ("Memory that may be mapped.", _memory_limit),
            "process_start_time_seconds": ("Unix time of the start.", lambda: self._started),
            "go_threads": ("Threads of the process.", lambda: self._of_stat(19)),
            "go_goroutines": ("Tasks on the event loop, the nearest there is to goroutines.", _tasks),
            "go_sched_gomaxprocs_threads": ("Processors usable.", usable_processors),
        }

    def _memory(self) -> dict[str, tuple[str, Callable[[], Number]]]:
        anonymous = self._anonymous
        return {
            **dict.fromkeys(_ONLY_IN_GO, ("Always 0: only Go has this.", lambda: 0)),
            "go_memstats_alloc_bytes": ("Anonymous memory in RAM.", anonymous),
            "go_memstats_heap_alloc_bytes": ("Anonymous memory in RAM.", anonymous),
            "go_memstats_heap_idle_bytes": ("Data segment that is not in RAM.", self._idle),
            "go_memstats_heap_inuse_bytes": ("Anonymous memory in RAM.", anonymous),
            "go_memstats_heap_objects": ("Memory blocks that Python has allocated.", sys.getallocatedblocks),
            "go_memstats_heap_released_bytes": ("Data segment that is not in RAM.", self._idle),
            "go_memstats_heap_sys_bytes": ("Size of the data segment.", lambda: self._of_status(b"VmData")),
            "go_memstats_last_gc_time_seconds": ("Unix time of the last collection.", self._last_collection),
            "go_memstats_sys_bytes": (
                "Data segment and stack.",
                lambda: self._of_status(b"VmData") + self._of_status(b"VmStk"),
            ),
        }

    # /proc

    def _refresh(self) -> None:
        # Field 3 follows the program's name, which may contain spaces and parentheses.
        self._stat = self._read("/proc/self/stat").rpartition(b") ")[2].split()
        lines = (line.split() for line in self._read("/proc/self/status").splitlines())
        self._status = {line[0][:-1]: int(line[1]) << 10 for line in lines if line[-1:] == [b"kB"]}
        rows = [line.partition(b":") for line in self._read("/proc/self/net/dev").splitlines()[2:]]
        self._network = [numbers.split() for name, _, numbers in rows if name.strip() != b"lo"]

    def _read(self, path: str) -> bytes:
        """Return a file of /proc, or nothing if it is hidden, as by systemd's `ProcSubset=pid`."""
        try:
            fd = self._files.open(path)
        except FileNotFoundError, PermissionError:
            return b""
        try:
            return self._files.pread(fd, 1 << 20, 0)  # it does not report its size
        finally:
            self._files.close(fd)

    def _of_stat(self, field: int) -> Number:
        return int(self._stat[field + 1 - 3]) if self._stat else 0

    def _of_status(self, name: bytes) -> Number:
        return self._status.get(name, 0)

    def _bytes(self, column: int) -> Number:
        return sum(int(numbers[column]) for numbers in self._network)

    def _descriptors(self) -> int:
        return open_descriptors(self._files)

    # Memory

    def _anonymous(self) -> Number:
        return self._of_status(b"RssAnon")

    def _idle(self) -> Number:
        return max(0, self._of_status(b"VmData") - self._anonymous())

    def _last_collection(self) -> float:
        return self.pauses.last_at


def open_descriptors(files: Files) -> int:
    """Count the descriptors of this process, or return 0 if their list is hidden. Raises OSError."""
    try:
        names = files.listdir("/proc/self/fd" if sys.platform == "linux" else "/dev/fd")
    except FileNotFoundError, PermissionError:
        return 0
    return len(names) - 1  # minus the one used for the listing


def _cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system


def _descriptor_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def _memory_limit() -> int:
    limit = resource.getrlimit(resource.RLIMIT_AS)[0]
    return 2**64 - 1 if limit == resource.RLIM_INFINITY else limit


def _tasks() -> int:
    try:
        return len(asyncio.all_tasks())
    except RuntimeError:  # called from a thread without a loop
        return 0
