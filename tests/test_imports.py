"""Rooms import only the rooms that ARCHITECTURE.md allows, and imports form no circle at any level.

A room is a package directly below `pyetcd`. A part is a folder or a module directly inside a package.
"""

import ast
import re
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SOURCE = ROOT / "src" / "pyetcd"

LEAVES = {"logs", "runtime", "_quorum"}  # known to everyone but to each other
STATE = {"proto", "storage", "mvcc", "lease", "auth", "cluster", "raft"}
MEMBER = {*STATE, "config", "net", "metrics", "_native"}
TOOLS = {"archive", "client", "decoding", "doctor", "explore", "ui"}
MAY_IMPORT: dict[str, set[str]] = {
    "proto": set(),
    "metrics": set(),
    "containers": {"_native"},
    "net": {"proto", "_native"},
    "raft": {"proto"},
    "storage": {"proto", "_native"},
    "mvcc": {"containers", "storage", "proto", "_native"},
    "lease": {"containers", "storage", "proto"},
    "auth": {"storage", "proto"},
    "cluster": {"net", "storage", "proto"},
    "config": {"net", "storage"},
    "peer": {"raft", "cluster", "net", "proto", "_native"},
    "member": {*MEMBER, "containers", "peer"},
    "api": {*MEMBER, "containers", "peer", "member"},
    "proxy": {"api", "net", "metrics", "proto", "_native"},
    "archive": {*MEMBER, "member"},
    "autopilot": {*MEMBER, "peer", "member"},
    "client": {"net", "proto", "_native"},
    "decoding": {"proto", "_native"},
    "explore": {"client", "decoding", "net", "proto"},
    "doctor": {"client", "explore", "net", "proto"},
    "ui": {"client", "decoding", "doctor", "explore", "net", "proto", "_native"},
    "server": {*MEMBER, "peer", "member", "api", "archive", "autopilot", "client"},
    "embed": {"server", "config", "cluster", "storage"},
    "testing": {"server", "config", "client", "member", "peer", "proto"},
    "cli": {*MEMBER, *TOOLS, "peer", "member", "api", "proxy", "server"},
}
MODULES = {
    ".".join(path.relative_to(SOURCE.parent).with_suffix("").parts).removesuffix(".__init__"): path
    for path in sorted(SOURCE.rglob("*.py"))
}
PACKAGES = [name for name, path in MODULES.items() if path.name == "__init__.py"]


@cache
def imported(module: str) -> set[str]:
    """Return the modules that this one imports, also inside functions or only for the type checker."""
    names: set[str] = set()
    for node in ast.walk(ast.parse(MODULES[module].read_text())):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{module}: relative imports hide the arrow"
            for whole in (f"{node.module}.{alias.name}" for alias in node.names):
                names.add(whole if whole in MODULES or node.module == "pyetcd" else node.module)
    return {name for name in names if name.startswith("pyetcd.")} - {module}


def imports_between_parts(package: str) -> dict[str, set[str]]:
    """Return each folder and module directly inside a package, with the others that it imports."""

    def parts_of(modules: set[str]) -> set[str]:
        inside = (name.removeprefix(f"{package}.") for name in modules if name.startswith(f"{package}."))
        return {name.partition(".")[0] for name in inside}

    arrows: dict[str, set[str]] = {}
    for module in MODULES:
        for part in parts_of({module}):
            arrows.setdefault(part, set()).update(parts_of(imported(module)) - {part})
    return arrows


def documented_parts(package: str) -> list[str]:
    """Return the names in the first column of a package's table in ARCHITECTURE.md, from the top."""
    _, rest = (ROOT / "ARCHITECTURE.md").read_text().split(f"| part of `{package}` |")
    rows = rest.partition("\n\n")[0].splitlines()[1:]
    return [name for row in rows for name in re.findall(r"`(\w+)(?:/|\.py)`", row.split("|")[1])]


@pytest.mark.parametrize("module", [name for name in MODULES if name != "pyetcd"])
def test_a_module_imports_only_the_packages_that_it_may_depend_on(module: str) -> None:
    room = module.split(".")[1]
    rooms = {name.split(".")[1] for name in imported(module)} - {room}
    allowed = set() if room in LEAVES else MAY_IMPORT[room] | LEAVES
    assert rooms <= allowed, f"{room} may not know {rooms - allowed}"


@pytest.mark.parametrize("package", [name for name in PACKAGES if name.count(".")])
def test_no_parts_of_a_package_import_each_other_in_a_circle(package: str) -> None:
    TopologicalSorter(imports_between_parts(package)).prepare()  # raises CycleError with the circle


@pytest.mark.parametrize("package", ["api", "member"])
def test_a_part_imports_only_those_that_the_architecture_lists_after_it(package: str) -> None:
    order, arrows = documented_parts(package), imports_between_parts(f"pyetcd.{package}")
    assert sorted(order) == sorted(arrows), "the table lists each part once"
    for at, part in enumerate(order):
        assert not arrows[part] & set(order[:at]), f"{part} imports a part above it"


def test_no_modules_import_each_other_in_a_circle() -> None:
    order = list(TopologicalSorter({module: imported(module) for module in MODULES}).static_order())
    assert order.index("pyetcd.raft.core") < order.index("pyetcd.member.member")
