"""The hot modules and the simulator's core run compiled, and match their sources."""

import ast
import importlib
import json
import runpy
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from graphlib import TopologicalSorter
from itertools import accumulate
from pathlib import Path
from typing import Any

import pytest

from tests.support.missing import missing

ROOT = Path(__file__).parents[1]
compiled = runpy.run_path(str(ROOT / "scripts" / "compile.py"))
each_group = pytest.mark.parametrize("group", compiled["GROUPS"], ids=lambda group: group.package.name)


@each_group
def test_each_hot_module_is_the_compiled_one(group: Any) -> None:
    if not group.is_compiled():
        missing("mypyc", "nothing is compiled: run `make test-all`")
    interpreted = []
    for path in group.sources():
        parts = path.relative_to(group.root).with_suffix("").parts
        module = importlib.import_module(".".join(parts).removesuffix(".__init__"))
        if not str(module.__file__).endswith(".so"):
            interpreted.append(module.__name__)
    assert interpreted == []


@each_group
def test_no_hot_module_waits_while_it_handles_an_exception(group: Any) -> None:
    """Compiled, the exception would stay current meanwhile, and become the context of unrelated ones."""
    waits = (ast.Await, ast.Yield, ast.YieldFrom, ast.AsyncWith, ast.AsyncFor)
    found = [
        f"{path.name}:{inner.lineno}"
        for path in group.sources()
        for node in ast.walk(ast.parse(path.read_text()))
        for handling in ([*node.handlers, *node.finalbody] if isinstance(node, ast.Try) else [])
        for inner in ast.walk(handling)
        if isinstance(inner, waits)
    ]
    assert found == []


@each_group
def test_the_list_of_hot_modules_names_none_that_is_gone(group: Any) -> None:
    for pattern in group.patterns:
        for one in compiled["_each"](pattern):
            assert list(group.package.glob(one)), one


# Imports each module that it is given as the first one of a new process, and prints those that fail.
EACH_FIRST = """
import asyncio, dataclasses, importlib, os, sys, google.protobuf.descriptor_pool

for name in sys.argv[1:]:
    if not (child := os.fork()):
        importlib.import_module(name)
        os._exit(0)
    if os.waitpid(child, 0)[1]:
        print(name, flush=True)
"""


def name_of(path: Path) -> str:
    return ".".join(path.relative_to(ROOT / "src").with_suffix("").parts).removesuffix(".__init__")


def test_each_compiled_module_can_be_the_first_import() -> None:
    """A compiled NamedTuple crashes if a field's class is imported only for type checking."""
    names = map(name_of, compiled["PRODUCT"].sources())
    assert subprocess.check_output([sys.executable, "-c", EACH_FIRST, *names], text=True).split() == []


def imports(node: ast.AST) -> Iterator[str]:
    """The dotted names that are imported when this code is loaded."""
    match node:
        case ast.Import(names):
            yield from (each.name for each in names)
        case ast.ImportFrom(module, names):
            yield from (f"{module}.{each.name}" for each in names)
        case ast.If(ast.Name("TYPE_CHECKING"), orelse=[]) | ast.FunctionDef() | ast.AsyncFunctionDef():
            pass
        case _:
            for child in ast.iter_child_nodes(node):
                yield from imports(child)


def test_all_modules_load_and_have_no_import_cycle() -> None:
    """A cycle may fail only if a program enters it at a certain module."""
    paths = {name_of(path): path for path in (ROOT / "src").rglob("*.py") if path.stem != "__main__"}

    def loaded_for(name: str) -> list[str]:
        return [each for each in accumulate(name.split("."), "{}.{}".format) if each in paths]

    graph: TopologicalSorter[str] = TopologicalSorter()
    for name, path in paths.items():
        graph.add(name)
        for imported in filter(None, map(loaded_for, imports(ast.parse(path.read_text())))):
            # Its own packages are being loaded already, which matters only if it takes a name from one.
            graph.add(name, imported[-1], *set(imported) - set(loaded_for(name)))
    subprocess.run([sys.executable, "-c", f"import {', '.join(graph.static_order())}"], check=True)


@pytest.mark.parametrize("name", ["src/pyetcd/store/mvcc/writer.py", "src/pyetcd/proto/errors.py"])
def test_a_compiled_or_interpreted_source_that_was_edited_since_is_named(tmp_path: Path, name: str) -> None:
    group = replace(compiled["PRODUCT"], build=tmp_path)
    made_of = group.digests()
    assert name in made_of
    group.made_of.write_text(json.dumps({**made_of, name: "another"}))
    assert group.stale() == [name]
    group.made_of.write_text(json.dumps(made_of))
    assert group.stale() == []
    group.made_of.unlink()
    assert group.stale() == []
