"""Reads and writes the records of what each release offered, so that no test needs git's history.

    python -m tests.interface.records VERSION [CHECKOUT]

records a release. The checkout, by default this one, needs its crate. A record has
only the facts that the records written before it lack: that of e14409d came first, and is complete.
That of 559b078 lacks the methods that only its own protocols declare. It has those of their implementations.

A fact is a scope with one item. A line has a scope, ` | ` and its items; an indented line has more of them.

griffe does this for Python's names alone. Reading sources, it would miss the names that load lazily;
inspecting modules, it would miss the attributes that constructors set.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import textwrap
from collections import defaultdict
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

from pyetcd.api.routes import PATHS, TABLE, Port
from tests.interface.offers import offered_names

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
RELEASES = sorted((HERE / "releases").glob("*.txt"))
SHOWN = ("pyetcd", "pyetcd.client.txn", "pyetcd.explore", "pyetcd.embed", "pyetcd.testing", "pytest_pyetcd")
Facts = set[tuple[str, str]]


def read(record: Path) -> Facts:
    facts: Facts = set()
    for line in record.read_text().replace("\n ", " ").splitlines():
        scope, _, items = line.partition(" | ")
        facts.update((scope, item) for item in items.split())
    return facts


def write(record: Path, facts: Facts) -> None:
    items = defaultdict(list)
    for scope, item in sorted(facts):
        items[scope].append(item)
    wrapper = textwrap.TextWrapper(
        160, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False
    )
    with record.open("x") as file:
        for scope in items:
            print(wrapper.fill(f"{scope} | {' '.join(items[scope])}"), file=file)


def is_promised(fact: tuple[str, str]) -> bool:
    """Return whether a fact is about a module that the manual shows, or about a class that one exports."""
    module, _, class_name = fact[0].partition(":")
    if not class_name:
        return module in SHOWN
    try:
        owner = resolve_name(fact[0])
    except (ImportError, AttributeError):
        return False
    return any(getattr(import_module(shown), class_name, None) is owner for shown in SHOWN)


def surfaces_of(checkout: Path) -> Facts:
    """Return the flags, routes, metrics and chart values of a checkout."""
    environment = os.environ | {"PYTHONPATH": str(checkout / "src")}
    command = [sys.executable, HERE / "surfaces.py", checkout]
    paths = [("peer" if each.ports is Port.PEER else "client", each.path) for each in PATHS]
    paths += [("client", f"/v3/{path}") for rpc in TABLE for path in rpc.json_paths]
    output = subprocess.check_output(command, input=json.dumps(paths).encode(), env=environment)
    return {(scope, item) for scope, item in json.loads(output)}


def without_own_parameters(item: str) -> str:
    """Drop a signature's last parameters if they are optional and begin with an underscore."""
    return re.sub(r"(,\*)?(,_\w+=)+\)$", ")", item)


def main(version: str, checkout: str | Path = ROOT) -> None:
    facts = {*filter(is_promised, offered_names(Path(checkout, "src"))), *surfaces_of(Path(checkout))}
    recorded = set().union(*map(read, RELEASES))
    added = {(scope, without_own_parameters(item)) for scope, item in facts - recorded}
    write(HERE / "releases" / f"{version}.txt", added - recorded)


if __name__ == "__main__":
    main(*sys.argv[1:])
