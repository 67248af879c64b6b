"""The results of a run: for each workload, both servers' rounds and their medians."""

from __future__ import annotations

from dataclasses import dataclass, field
from statistics import median

from bench.load import Sample
from bench.process import MAIN_THREAD, WIRE_THREAD
from bench.servers import GO, KINDS, PYETCD
from bench.workloads import CPU, KERNEL, LOAD, LOOP, P50, P99, THROUGHPUT, WIRE

Figures = dict[str, list[float]]
"""Metric → one value a round."""


@dataclass(slots=True)
class Comparison:
    """One workload: for either server the values of every round, by metric."""

    name: str
    title: str
    figures: dict[str, Figures] = field(default_factory=lambda: {kind: {} for kind in KINDS})
    errors: dict[str, int] = field(default_factory=lambda: dict.fromkeys(KINDS, 0))

    def note(self, kind: str, metric: str, value: float) -> None:
        self.figures[kind].setdefault(metric, []).append(value)

    def note_sample(self, kind: str, sample: Sample) -> None:
        """Record one run of the load generator, with latencies only if it measured any."""
        self.errors[kind] += sample.errors
        self.note(kind, THROUGHPUT, sample.throughput)
        self.note(kind, CPU, sample.cpu_us_per_op)
        if WIRE_THREAD in sample.busiest_seconds and sample.ops:
            for metric, name in ((LOOP, MAIN_THREAD), (WIRE, WIRE_THREAD)):
                self.note(kind, metric, sample.busiest_seconds[name] / sample.ops * 1e6)
            self.note(kind, KERNEL, sample.kernel_seconds / sample.ops * 1e6)
            self.note(kind, LOAD, sample.load_seconds / sample.ops * 1e6)
        if sample.p50_us:
            self.note(kind, P50, sample.p50_us)
            self.note(kind, P99, sample.p99_us)

    @property
    def metrics(self) -> list[str]:
        """The metrics measured on both servers."""
        return [metric for metric in self.figures[GO] if metric in self.figures[PYETCD]]

    def median(self, kind: str, metric: str) -> float:
        return median(self.figures[kind][metric])

    def rounds(self, metric: str) -> dict[str, list[float]]:
        return {kind: self.figures[kind][metric] for kind in KINDS}

    def ceiling(self, cores: int) -> float:
        """The highest throughput ratio that pyetcd could reach if its own code took no time.

        An operation would then be shorter by at most that time. The kernel and the load generator would still
        need their share of the cores.
        """
        kernel = self.median(PYETCD, KERNEL)
        own = self.median(PYETCD, CPU) - kernel
        shortened = 1e6 / self.median(PYETCD, THROUGHPUT) - own
        least = max(shortened, (kernel + self.median(PYETCD, LOAD)) / cores)
        return 1e6 / least / self.median(GO, THROUGHPUT) if least > 0 else float("inf")
