"""What the benchmarks that write one Markdown page have in common: their flags, and the page's form."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from bench.machine import describe
from bench.programs import ETCD, REPOSITORY, NotBuilt, Programs, build, pyetcd_version
from bench.servers import KINDS


def parser_of(name: str, description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=f"bench.{name}",
        description=description,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        conflict_handler="resolve",  # a benchmark may redefine a flag
    )
    add_choices(parser, "--servers", KINDS)
    parser.add_argument("--pyetcd", type=Path, metavar="FOLDER", help="with the `etcd` of another build")
    page = Path("bench", "results", f"{name}.md")
    parser.add_argument("--out", type=Path, default=REPOSITORY / page, help=f"the page (default {page})")
    return parser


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


def line(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def table(names: Sequence[str], figures: Sequence[str], rows: Iterable[Iterable[object]]) -> str:
    """The columns of `figures` follow those of `names`, and are aligned to the right."""
    rule = ["---"] * len(names) + ["---:"] * len(figures)
    return "\n".join([line([*names, *figures]), line(rule), *map(line, rows)])


def write_page(path: Path, programs: Programs, title: str, *paragraphs: str) -> str:
    """Write the page, with the machine and the versions below its title, and return it."""
    machine = describe(programs.go_version)
    hardware = f"{machine.cpu}, {machine.cores} cores, {machine.memory_gib:g} GiB, {machine.python}."
    versions = f"Run from pyetcd {pyetcd_version()}, with Go etcd {ETCD}."
    text = "\n\n".join([f"# {title}", f"{hardware} {versions}", *paragraphs]) + "\n"
    path.write_text(text)
    return text
