"""`python -m bench.plot`: draws the plots of the README and the manual from the rounds in bench/results."""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

import matplotlib.style
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from bench.kubernetes import PEAK
from bench.outages import FAILED
from bench.programs import REPOSITORY
from bench.servers import GO, KINDS, PYETCD
from bench.tarball import ETCDCTL_GET
from bench.waits import HASH_KV
from bench.workloads import MEMORY, RESTART, START, THROUGHPUT

NAMES = {GO: "Go etcd", PYETCD: "pyetcd"}
COLOURS = {GO: "#e0a060", PYETCD: "#5b93d6"}
INK, FAINT_INK = "#1d2433", "#4a5468"
PIXELS_PER_INCH = 96
STYLE = {
    "figure.facecolor": "#f4f6fa",  # as in the diagrams: a ground of its own suits light and dark pages
    "font.sans-serif": ["DejaVu Sans"],  # comes with matplotlib; a browser without it takes its own
    "font.size": 9,
    "lines.linewidth": 0.8,
    "lines.markeredgewidth": 0.8,
    "lines.markersize": 4,
    "text.color": INK,
    "svg.fonttype": "none",  # text stays text
    "svg.hashsalt": "pyetcd",  # the same results give the same file
}


class Row(NamedTuple):
    label: str
    page: str
    measure: str


PANELS = {
    ("Requests a second", "3 members, 64 clients"): (
        Row("puts", "headline", f"cluster-put-64: {THROUGHPUT}"),
        Row("linearizable gets", "headline", f"cluster-get-64: {THROUGHPUT}"),
    ),
    ("Memory beside a greedy client", "peak MiB of the largest of 3 members"): (
        Row("8 loops of large lists", "kubernetes", f"3 members, lists: {PEAK}"),
        Row("256 large puts in flight", "kubernetes", f"3 members, puts: {PEAK}"),
        Row("50 watches of all history", "kubernetes", f"3 members, watches: {PEAK}"),
    ),
    ("Failed calls after a fault", "of one Go client with all 3 endpoints"): (
        Row("the leader is killed", "outages", f"leader-kill: {FAILED}"),
        Row("the leader is cut off", "outages", f"leader-cut: {FAILED}"),
        Row("the leader freezes", "outages", f"leader-freeze: {FAILED}"),
        Row("a follower's disk hangs", "outages", f"follower-disk: {FAILED}"),
    ),
}
RATIOS = (
    Row("puts a second: 3 members, 1 client", "current", f"cluster-put-1: {THROUGHPUT}"),
    Row("puts a second: 3 members, 64 clients", "headline", f"cluster-put-64: {THROUGHPUT}"),
    Row("gets a second: 3 members, 64 clients", "headline", f"cluster-get-64: {THROUGHPUT}"),
    Row("events a second to 1,000 watchers", "current", f"watch-1000: {THROUGHPUT}"),
    Row("latency of a put, members 2 ms apart", "latency", "zones: put"),
    Row("latency of a get, members 2 ms apart", "latency", "zones: get"),
    Row("latency of a renewal, 2 ms apart", "latency", "zones: renewal"),
    Row("memory of an empty member", "current", f"memory-fresh: {MEMORY}"),
    Row("memory with many keys", "current", f"memory: {MEMORY}"),
    Row("restart with many keys", "current", f"restart: {RESTART}"),
    Row("restart of a whole cluster", "current", f"cluster-restart: {START}"),
    Row("start at a tenth of a core", "current", f"start-throttled: {START}"),
    Row("hash of large values", "waits", f"large: {HASH_KV}"),
    Row("one etcdctl command", "tarball", ETCDCTL_GET),
)


class Spread(NamedTuple):
    middle: float
    least: float
    most: float


def read(results: Path, row: Row) -> dict[str, Spread]:
    """Return each server's median and range. Exit if one was not measured."""
    path = results / f"{row.page}.json"
    try:
        rounds = json.loads(path.read_text())[row.measure]
        return {kind: Spread(median(rounds[kind]), min(rounds[kind]), max(rounds[kind])) for kind in KINDS}
    except FileNotFoundError, KeyError:
        raise SystemExit(f"{path} lacks rounds of '{row.measure}'. Run `make bench-{row.page}`.") from None


def advantage(row: Row, servers: Mapping[str, Spread]) -> Spread:
    """Return how many times better pyetcd is: by the medians, and in the worst and best pair of rounds."""
    above, below = servers[GO], servers[PYETCD]
    if row.measure.endswith(THROUGHPUT):
        above, below = below, above
    return Spread(above.middle / below.middle, above.least / below.most, above.most / below.least)


def headline(results: Path) -> Figure:
    figure = Figure(figsize=(800 / PIXELS_PER_INCH, 275 / PIXELS_PER_INCH))
    for number, ((title, subtitle), rows) in enumerate(PANELS.items()):
        left = 0.02 + number * 0.33
        figure.text(left, 0.92, title, size=10, weight="bold")
        figure.text(left, 0.86, subtitle, color=FAINT_INK)
        _panel(figure.add_axes((left, 0.025, 0.3, 0.8)), results, rows)
    figure.text(0.02, 0.06, "Bars are medians, and lines\nspan all runs.", color=FAINT_INK, style="italic")
    return figure


def _panel(axes: Axes, results: Path, rows: Sequence[Row]) -> None:
    measured = {row.label: read(results, row) for row in rows}
    longest = max(spread.most for servers in measured.values() for spread in servers.values()) or 1
    left = -0.36 * longest  # the names stand before the bars, and the figures after them
    axes.set(xlim=(left, 1.3 * longest), ylim=(13.2, -0.6))
    axes.set_axis_off()
    for number, (label, servers) in enumerate(measured.items()):
        top = number * 3.5
        axes.text(left, top - 0.1, label, va="center")
        axes.plot([0, 0], [top + 0.55, top + 2.45], color=FAINT_INK)
        for line, (kind, spread) in enumerate(servers.items(), 1):
            axes.text(left, top + line, NAMES[kind], va="center", color=FAINT_INK, size=8.5)
            _bar(axes, top + line, 0, spread, kind)
            _label(axes, f"{spread.middle:,.0f}", spread.most, top + line)


def ratios(results: Path) -> Figure:
    rows = sorted(((advantage(row, read(results, row)), row.label) for row in RATIOS), reverse=True)
    reach = 1.6 * max(max(spread.most, 1 / spread.least) for spread, _ in rows)
    figure = Figure(figsize=(720 / PIXELS_PER_INCH, 340 / PIXELS_PER_INCH))
    axes = figure.add_axes((0.34, 0.09, 0.64, 0.88))
    axes.set(xscale="log", xlim=(1 / reach, reach), ylim=(len(rows) - 0.4, -1.8))
    axes.set_axis_off()
    axes.axvline(1, color=FAINT_INK)
    _label(axes, "Go etcd is better", 1, -1.2, before=True, weight="bold")
    _label(axes, "pyetcd is better", 1, -1.2, weight="bold")
    for line, (spread, label) in enumerate(rows):
        axes.text(-0.5, line, label, va="center", transform=axes.get_yaxis_transform())
        if line % 2 == 0:
            axes.axhspan(line - 0.5, line + 0.5, xmin=-0.51, facecolor="white", clip_on=False)
        if spread.middle >= 1:
            _bar(axes, line, 1, spread, PYETCD)
            _label(axes, f"{spread.middle:.1f}×", spread.most, line)
        else:
            _bar(axes, line, 1, spread, GO)
            _label(axes, f"{1 / spread.middle:.1f}×", spread.least, line, before=True)
    legend = "Bars compare the medians, on a logarithmic scale. Lines span all pairs of runs."
    figure.text(0.02, 0.035, legend, color=FAINT_INK, style="italic")
    return figure


def _bar(axes: Axes, y: float, baseline: float, spread: Spread, kind: str) -> None:
    axes.barh(y, spread.middle - baseline, left=baseline, height=0.75, color=COLOURS[kind])
    axes.plot([spread.least, spread.most], [y, y], color=INK, marker="|")


def _label(axes: Axes, text: str, x: float, y: float, before: bool = False, weight: str = "normal") -> None:
    offset, side = (-4, "right") if before else (4, "left")
    axes.annotate(text, (x, y), (offset, 0), textcoords="offset points", ha=side, va="center", weight=weight)


def draw(results: Path, out: Path) -> None:
    """Write both plots into the directory `out`."""
    out.mkdir(parents=True, exist_ok=True)
    metadata = {"Title": "pyetcd beside Go etcd", "Date": None, "Creator": None}
    with matplotlib.style.context(["default", STYLE]):
        headline(results).savefig(out / "headline.svg", metadata=metadata)
        ratios(results).savefig(out / "ratios.svg", metadata=metadata)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.plot", description=__doc__)
    for flag, default in (("--results", "bench/results"), ("--out", "docs/assets/plots")):
        parser.add_argument(flag, type=Path, default=REPOSITORY / default, help=f"(default {default})")
    options = parser.parse_args()
    draw(options.results, options.out)


if __name__ == "__main__":
    main()
