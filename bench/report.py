"""Formats the comparisons of `python -m bench` as Markdown."""

from __future__ import annotations

import math
from collections.abc import Sequence

from bench.pages import Rounds, figure, side_by_side, table
from bench.results import Comparison
from bench.servers import GO, PYETCD
from bench.workloads import CPU, KERNEL, LABELS, LOAD, LOOP, P50, P99, THROUGHPUT, WIRE

_OPERATION_METRICS = (THROUGHPUT, P50, P99, CPU)


def as_rounds(comparisons: Sequence[Comparison]) -> Rounds:
    return {f"{one.name}: {metric}": one.rounds(metric) for one in comparisons for metric in one.metrics}


def as_markdown(comparisons: Sequence[Comparison], cores: int) -> str:
    lines = []
    repeated = [one for one in comparisons if THROUGHPUT in one.metrics]
    if repeated:
        lines += ["## Throughput and CPU", "", _operations(repeated, (THROUGHPUT, CPU)), ""]
    timed = [one for one in repeated if P50 in one.metrics]
    if timed:
        lines += ["## Latency", "", _operations(timed, (P50, P99)), ""]
    others = [
        [one.title, LABELS[metric], *side_by_side(one.rounds(metric))]
        for one in comparisons
        for metric in one.metrics
        if metric not in _OPERATION_METRICS
    ]
    if others:
        figures = table(["what", "measure"], ["Go", "pyetcd", "ratio"], others)
        lines += ["## Memory, starts and pauses", "", figures, ""]
    threaded = [one for one in repeated if LOOP in one.figures[PYETCD]]
    if threaded:
        lines += ["## Threads of pyetcd", "", *_threads(threaded), ""]
        lines += ["## Shares of the cores", "", *_shares(threaded, cores), ""]
    failed = [one for one in comparisons if any(one.errors.values())]
    lines += [
        f"Failed operations in {one.title}: Go {one.errors[GO]}, pyetcd {one.errors[PYETCD]}."
        for one in failed
    ]
    return "\n".join(lines).rstrip()


def _operations(comparisons: Sequence[Comparison], metrics: Sequence[str]) -> str:
    heads = [head for metric in metrics for head in (f"{LABELS[metric]}: Go", "pyetcd", "ratio")]
    rows = [
        [one.title, *(cell for metric in metrics for cell in side_by_side(one.rounds(metric)))]
        for one in comparisons
    ]
    return table(["workload"], heads, rows)


def _threads(comparisons: Sequence[Comparison]) -> list[str]:
    lines = [
        "User and system time per operation, in the busiest member. More cores cannot speed up one thread.",
        "",
        "| workload | loop, µs | wire, µs |",
        "| --- | ---: | ---: |",
    ]
    for one in comparisons:
        loop, wire = figure(one.median(PYETCD, LOOP)), figure(one.median(PYETCD, WIRE))
        lines.append(f"| {one.title} | {loop} | {wire} |")
    return lines


def _shares(comparisons: Sequence[Comparison], cores: int) -> list[str]:
    lines = [
        "µs per operation against pyetcd, over all cores. Idle cores wait for the disk or for a wake-up. The "
        "last two columns give the best ratios that pyetcd could reach if its own code took no time.",
        "",
        "| workload | own code | kernel | load generator | idle | throughput at most | CPU at least |",
        "| --- " + "| ---: " * 6 + "|",
    ]
    for one in comparisons:
        cpu, kernel, load = (one.median(PYETCD, metric) for metric in (CPU, KERNEL, LOAD))
        idle = cores * 1e6 / one.median(PYETCD, THROUGHPUT) - cpu - load
        cells = [figure(max(part, 0.0)) for part in (cpu - kernel, kernel, load, idle)]
        least = kernel / go if (go := one.median(GO, CPU)) else math.inf
        lines.append(f"| {one.title} | {' | '.join(cells)} | {one.ceiling(cores):.2f}× | {least:.2f}× |")
    return lines
