"""The product has all that `interface.yaml` lists, and no flag, route, metric or chart value besides."""

from __future__ import annotations

import inspect
import json
import re
import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name

import yaml

LISTED = {
    (scope, item)
    for scope, items in yaml.safe_load(Path(__file__).with_name("interface.yaml").read_text()).items()
    for item in items.split()
}
PYTHON = {(scope, item) for scope, item in LISTED if scope.startswith("python ")}
STARS = {inspect.Parameter.VAR_POSITIONAL: "*", inspect.Parameter.VAR_KEYWORD: "**"}


def test_flags_routes_metrics_and_chart_values_are_those_of_the_list() -> None:
    output = subprocess.check_output([sys.executable, "-m", "tests.interface.surfaces"])
    found = {(scope, item) for scope, item in json.loads(output)}
    assert sorted(LISTED - PYTHON - found) == [], "programs that follow the manual need these"
    assert sorted(found - LISTED) == [], "add these to interface.yaml"


def test_python_names_and_their_parameters_are_those_of_the_list() -> None:
    found = {(scope, item): describe(owner_of(scope), item) for scope, item in sorted(PYTHON)}
    assert {listed: now for listed, now in found.items() if now != listed[1]} == {}


def owner_of(scope: str) -> object:
    """Return the module or class that a scope names. `Client().auth` is the class of that attribute."""
    path, _, attribute = scope.removeprefix("python ").partition("().")
    if not attribute:
        return resolve_name(path)
    client = resolve_name(path)("127.0.0.1:0")  # connects on first use
    return type(getattr(client, attribute))


def describe(owner: object, item: str) -> str | None:
    """Return how the list must write the name in `item`, or None if it is gone."""
    name = item.removeprefix("async:").partition("(")[0]
    if not hasattr(owner, name):
        return name if isinstance(owner, type) and has_field(owner, name) else None
    value = getattr(owner, name)
    if not inspect.isfunction(value) and "(" not in item:
        return name
    return f"{'async:' * inspect.iscoroutinefunction(value)}{name}({','.join(parameters(value))})"


def has_field(kind: type, name: str) -> bool:
    """Return whether a class declares this attribute of its instances, or assigns it."""
    ours = [each for each in kind.__mro__ if each.__module__.startswith("pyetcd.")]
    assigned = re.compile(rf"^    {name}: |\bself\.{name}(: .+)? = ", re.MULTILINE)
    return any(assigned.search(inspect.getsource(each)) for each in ours)


def parameters(function: object) -> list[str]:
    """Return the names as a definition has them, with `=` for a default, and the keys of `**options`."""
    words: list[str] = []
    for name, each in inspect.signature(function).parameters.items():
        if each.kind is each.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        if name != "self":
            words.append(f"{STARS.get(each.kind, '')}{name}{'=' * (each.default is not each.empty)}")
        if keywords := re.fullmatch(r"Unpack\[(\w+Options)\]", str(each.annotation)):
            words[-1] += f":{'|'.join(function.__globals__[keywords[1]].__annotations__)}"
    return words
