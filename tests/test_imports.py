"""Imports point one way: down the list of packages, and in no circle at any level below."""

import ast
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[1] / "src" / "pyetcd"

BELOW_ALL = {"net", "proto", "base", "_native"}
MAY_IMPORT: dict[str, set[str]] = {
    "cli": {"server", "member", "config", "store", "raft", "tools", "explore", "client", *BELOW_ALL},
    "embed": {"server", "config", "store", "base"},
    "testing": {"server", "member", "config", "client", "proto", "base"},
    "server": {"member", "config", "store", "raft", "client", *BELOW_ALL},
    "member": {"config", "store", "raft", *BELOW_ALL},
    "config": {"store", "net", "base"},
    "store": BELOW_ALL,
    "raft": {"proto", "base"},
    "tools": {"explore", "client", *BELOW_ALL},
    "explore": {"client", *BELOW_ALL},
    "client": BELOW_ALL,
    "net": {"proto", "base", "_native"},
    "proto": {"base", "_native"},
    "base": {"_native"},
}
# The parts of a package that must do without some of its others.
MAY_NOT_IMPORT = {
    "server.proxy": ("server.api", "member", "store.mvcc"),
    "server.port": ("member",),
    "member.peer": ("config", "store.mvcc", "store.lease", "store.auth"),
    "store.storage": ("store.mvcc", "store.lease", "store.auth", "store.cluster"),
    "store.mvcc": ("store.lease", "store.auth", "store.cluster"),
    "store.lease": ("store.mvcc", "store.auth", "store.cluster"),
    "store.auth": ("store.mvcc", "store.lease", "store.cluster"),
    "store.cluster": ("store.mvcc", "store.lease", "store.auth"),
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


def is_within(module: str, part: str) -> bool:
    return f"{module}.".startswith(f"pyetcd.{part}.")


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


def test_a_package_imports_only_those_that_it_may() -> None:
    arrows = imports_between_parts("pyetcd")
    assert arrows.keys() == MAY_IMPORT.keys()
    assert {
        (package, other) for package in arrows for other in arrows[package] - MAY_IMPORT[package]
    } == set()


@pytest.mark.parametrize(("part", "others"), MAY_NOT_IMPORT.items())
def test_a_part_does_without_those_that_it_must_not_know(part: str, others: tuple[str, ...]) -> None:
    needed = {name for module in MODULES if is_within(module, part) for name in imported(module)}
    assert needed
    assert [name for name in needed for other in others if is_within(name, other)] == []


@pytest.mark.parametrize("package", PACKAGES)
def test_no_parts_of_a_package_import_each_other_in_a_circle(package: str) -> None:
    TopologicalSorter(imports_between_parts(package)).prepare()  # raises CycleError with the circle


def test_no_modules_import_each_other_in_a_circle() -> None:
    order = list(TopologicalSorter({module: imported(module) for module in MODULES}).static_order())
    assert order.index("pyetcd.raft.core") < order.index("pyetcd.member.member")
