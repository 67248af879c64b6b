"""Formats a run as complete JSON and as a Markdown report."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Sequence

from bench.results import Comparison, Run
from bench.servers import GO, PYETCD
from bench.workloads import CPU, KERNEL, LABELS, LOAD, LOOP, P50, P99, THROUGHPUT, WIRE


def as_json(run: Run) -> str:
    """Every round, with medians and ratios."""
    document = dataclasses.asdict(run)
    for one, comparison in zip(document["comparisons"], run.comparisons, strict=True):
        one["median"] = {
            kind: {metric: comparison.median(kind, metric) for metric in comparison.metrics}
            for kind in (GO, PYETCD)
        }
        one["ratio"] = {metric: comparison.ratio(metric) for metric in comparison.metrics}
    return json.dumps(document, indent=1, ensure_ascii=False) + "\n"


def as_markdown(run: Run, picture: str) -> str:
    """The report; `picture` is the file name of the plot beside it."""
    machine = run.machine
    lines = [
        f"# pyetcd beside etcd {run.versions['etcd']}, {run.when}",
        "",
        f"{machine.cpu}, {machine.cores} cores, {machine.memory_gib:g} GiB, {machine.kernel}; "
        f"{machine.python}, {machine.go}; pyetcd {run.versions['pyetcd']}.",
        "",
        f"Alternating rounds of both servers, driven by the Go client on the same machine, nothing pinned: "
        f"{run.rounds} rounds of {run.seconds:g} s, medians. A ratio is pyetcd : Go. CPU is user and system "
        "time of the whole server process, in a cluster of all members, over the operations measured. In a "
        "cluster each connection is to one member, all members in turn, as in etcd's own benchmark.",
        "",
        f"![ratios]({picture})",
        "",
    ]
    repeated = [one for one in run.comparisons if THROUGHPUT in one.metrics]
    if repeated:
        lines += ["## Throughput, latency, CPU", "", *_operations(repeated), ""]
    threaded = [one for one in repeated if LOOP in one.figures[PYETCD]]
    if threaded:
        lines += ["## Threads of pyetcd", "", *_threads(threaded), ""]
        lines += ["## Shares of the cores", "", *_shares(threaded, machine.cores), ""]
    other = [
        (one, metric) for one in run.comparisons for metric in one.metrics if metric not in _OPERATION_METRICS
    ]
    if other:
        lines += ["## Memory, start, leases, elections", "", *_others(other), ""]
    failed = [one for one in run.comparisons if any(one.errors.values())]
    lines += [
        f"Failed operations in {one.title}: Go {one.errors[GO]}, pyetcd {one.errors[PYETCD]}."
        for one in failed
    ]
    return "\n".join(lines).rstrip() + "\n"


_OPERATION_METRICS = (THROUGHPUT, P50, P99, CPU)


def _operations(comparisons: Sequence[Comparison]) -> list[str]:
    heads = ["workload"]
    for metric in _OPERATION_METRICS:
        heads += [f"{LABELS[metric]}: Go", "pyetcd", "ratio"]
    heads.append("noise: Go beside itself")
    lines = ["| " + " | ".join(heads) + " |", "| --- " + "| ---: " * (len(heads) - 1) + "|"]
    for one in comparisons:
        cells = [one.title]
        for metric in _OPERATION_METRICS:
            if metric in one.metrics:
                ratio = f"**{one.ratio(metric):.2f}**"
                cells += [figure(one.median(GO, metric)), figure(one.median(PYETCD, metric)), ratio]
            else:
                cells += ["", "", ""]
        cells.append("" if one.noise is None else f"{one.noise:.0%}")
        lines.append("| " + " | ".join(cells) + " |")
    return lines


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


def _others(rows: Sequence[tuple[Comparison, str]]) -> list[str]:
    lines = ["| what | measure | Go | pyetcd | ratio |", "| --- | --- | ---: | ---: | ---: |"]
    for one, metric in rows:
        go, pyetcd = figure(one.median(GO, metric)), figure(one.median(PYETCD, metric))
        lines.append(f"| {one.title} | {LABELS[metric]} | {go} | {pyetcd} | **{one.ratio(metric):.2f}** |")
    return lines


def figure(value: float) -> str:
    """Format with about three significant digits and thousands separators."""
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"
