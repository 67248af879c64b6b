"""What the benchmarks that write one Markdown page have in common: their flags, and the page's form."""

from __future__ import annotations

import argparse
import json
import shlex
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from statistics import median

from bench.machine import describe
from bench.programs import ETCD, REPOSITORY, NotBuilt, Programs, build, pyetcd_version
from bench.servers import KINDS

SCRATCH = Path("build", "results")  # only `make bench` asks for bench/results

Rounds = Mapping[str, Mapping[str, Sequence[float]]]
"""What was measured → the server → one value for each round."""


def parser_of(name: str, description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=f"bench.{name}",
        description=description,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        conflict_handler="resolve",  # a benchmark may redefine a flag
    )
    add_choices(parser, "--servers", KINDS)
    parser.add_argument("--pyetcd", type=Path, metavar="FOLDER", help="with the `etcd` of another build")
    add_out(parser, name)
    return parser


def add_out(parser: argparse.ArgumentParser, name: str) -> None:
    page = SCRATCH / f"{name}.md"
    parser.add_argument("--out", type=Path, default=REPOSITORY / page, help=f"the page (default {page})")


def add_choices(
    parser: argparse.ArgumentParser, flag: str, known: Sequence[str], default: Sequence[str] = ()
) -> None:
    told = f"some of {','.join(known)} (default {','.join(default) or 'all'})"
    parser.add_argument(flag, type=_some_of(known), default=default or known, help=told)


def _some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            raise argparse.ArgumentTypeError(f"unknown: {', '.join(unknown)}; there are {', '.join(known)}")
        return text.split(",")

    return parse


def programs_of(options: argparse.Namespace, tools: Sequence[str] = ()) -> Programs:
    try:
        programs = build(tools)
    except NotBuilt as error:
        raise SystemExit(str(error)) from None
    return replace(programs, pyetcd=options.pyetcd or programs.pyetcd)


def figure(value: float) -> str:
    """Format with about three significant digits and thousands separators. A count stays whole."""
    if value >= 100 or isinstance(value, int):
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def median_and_range(values: Sequence[float]) -> str:
    """Format the median of some rounds, and their range if they differ. No rounds give an empty cell."""
    if not values:
        return ""
    least, most = figure(min(values)), figure(max(values))
    return least if least == most else f"{figure(median(values))} ({least}–{most})"


def side_by_side(servers: Mapping[str, Sequence[float]]) -> list[str]:
    """Format three cells: Go's rounds, pyetcd's, and the ratio of their medians."""
    go, ours = (servers.get(kind, ()) for kind in KINDS)
    ratio = f"{median(ours) / median(go):.2f}×" if ours and go and median(go) else ""
    return [median_and_range(go), median_and_range(ours), ratio]


def line(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def table(names: Sequence[str], figures: Sequence[str], rows: Iterable[Iterable[object]]) -> str:
    """The columns of `figures` follow those of `names`, and are aligned to the right."""
    rule = ["---"] * len(names) + ["---:"] * len(figures)
    return "\n".join([line([*names, *figures]), line(rule), *map(line, rows)])


def write_page(path: Path, programs: Programs | None, title: str, *paragraphs: str) -> str:
    """Write the page, with the machine, the versions and the command below its title, and return it.

    `programs` is None if Go etcd took no part.
    """
    machine = describe()
    hardware = f"{machine.cpu}, {machine.cores} cores, {machine.memory_gib:g} GiB, {machine.kernel}."
    versions = f"pyetcd {pyetcd_version()} on {machine.python}."
    if programs is not None:
        versions += f" Go etcd {ETCD}, built with {programs.go_version}."
    command = shlex.join(["python", *sys.orig_argv[1:]])
    text = "\n\n".join([f"# {title}", f"{hardware} {versions}", f"    {command}", *paragraphs]) + "\n"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return text


def write_rounds(page: Path, rounds: Rounds) -> None:
    """Write every round's figures as JSON beside the page, for `bench.plot`. Each measure takes one line."""
    lines = []
    for name, servers in rounds.items():
        rounded = {kind: [round(value, 4) for value in values] for kind, values in servers.items()}
        lines.append(f" {json.dumps(name, ensure_ascii=False)}: {json.dumps(rounded)}")
    page.with_suffix(".json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
