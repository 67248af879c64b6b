"""Rooms import only the rooms that ARCHITECTURE.md allows, and no modules import each other in a circle.

A room is a package directly below `pyetcd`.
"""

import ast
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[1] / "src" / "pyetcd"

LEAVES = {"logs", "runtime", "_quorum", "former_names"}  # known to everyone but to each other
RETIRED = "pyetcd.former_names.retired"  # may know every room, because none imports it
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


@pytest.mark.parametrize("module", [name for name in MODULES if name != "pyetcd" and RETIRED not in name])
def test_a_module_imports_only_the_packages_that_it_may_depend_on(module: str) -> None:
    room = module.split(".")[1]
    rooms = {name.split(".")[1] for name in imported(module)} - {room}
    allowed = set() if room in LEAVES else MAY_IMPORT[room] | LEAVES
    assert rooms <= allowed, f"{room} may not know {rooms - allowed}"


def test_no_modules_import_each_other_in_a_circle() -> None:
    order = list(TopologicalSorter({module: imported(module) for module in MODULES}).static_order())
    assert order.index("pyetcd.raft.core") < order.index("pyetcd.member.member")
