"""Finds the small changes that can be made in the bodies of a module's functions.

A mutant's name has its module, its function and a hash of its line and its change. So the name, and its place
in a sample, survive edits elsewhere. Log lines, assertions, annotations and texts are left alone.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from difflib import unified_diff
from pathlib import Path

import libcst as cst
from libcst.helpers import get_full_name_for_node
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

# mutmut's other kinds change texts, or put None where mypy would refuse it.
KINDS = ("number", "name", "assignment.augmented", "operator.unary", "keyword", "operator", "if_expression")
OPERATORS = [(node_type, operator) for node_type, kind, operator in mutation_operators if kind in KINDS]
LOGGING = re.compile(r"(.*\.)?(_log|_?logger)\.(debug|info|warn|warning|error|enabled)")


@dataclass(frozen=True, slots=True)
class Mutant:
    """One change in one module."""

    name: str
    module: str  # as in `raft/log.py`
    line: int
    lines: range  # from the start of its statement: whatever reaches the change runs one of these
    tree: cst.Module
    old: cst.CSTNode
    new: cst.CSTNode

    @property
    def package(self) -> str:
        """The folder whose tests try the mutant. Each part of `store` has its own."""
        return "/".join(self.module.split("/")[: 2 if self.module.startswith("store/") else 1])

    def source(self) -> str:
        """The whole module with the change."""
        return cst.ensure_type(self.tree.deep_replace(self.old, self.new), cst.Module).code

    def difference(self) -> list[str]:
        lines = unified_diff(self.tree.code.split("\n"), self.source().split("\n"), n=0)
        return [f"{line[0]} {line[1:].strip()}" for line in list(lines)[2:] if line[0] in "+-"]


def mutants_of(module: str, text: str) -> list[Mutant]:
    wrapper = MetadataWrapper(cst.parse_module(text), unsafe_skip_copy=True)
    finder = _Finder(module, wrapper.module, text.split("\n"))
    wrapper.visit(finder)
    return finder.found


def named(source: Path, wanted: str) -> list[Mutant]:
    """The mutants of a package, module, class, function or line, or the one of that name."""
    place, _, within = wanted.partition(":")
    files = [source / place] if (source / place).is_file() else sorted((source / place).rglob("*.py"))
    found = [each for file in files for each in mutants_of(str(file.relative_to(source)), file.read_text())]
    if within.isdigit():
        return [mutant for mutant in found if mutant.line == int(within)]
    return [mutant for mutant in found if not within or re.match(rf"{re.escape(wanted)}\b", mutant.name)]


def sample(mutants: Iterable[Mutant], count: int, seed: int) -> list[Mutant]:
    """Draw `count` at random. A larger count draws the same ones and more."""
    drawn = sorted(mutants, key=lambda mutant: _hash(seed, mutant.name))[:count]
    return sorted(drawn, key=lambda mutant: (mutant.module, mutant.line))


def _hash(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()


class _Finder(cst.CSTVisitor):
    METADATA_DEPENDENCIES = (PositionProvider,)

    def __init__(self, module: str, tree: cst.Module, lines: list[str]) -> None:
        self.found: list[Mutant] = []
        self._module, self._tree, self._lines = module, tree, lines
        self._around: list[cst.CSTNode] = []
        self._alike: Counter[tuple[str, ...]] = Counter()

    def on_visit(self, node: cst.CSTNode) -> bool:
        self._around.append(node)
        if _is_left_alone(node):
            return False
        changes = list(_changes(node))
        if changes and any(isinstance(each, cst.FunctionDef) for each in self._around):
            for new in changes:
                self._add(node, new)
        return True

    def on_leave(self, original_node: cst.CSTNode) -> None:
        self._around.pop()

    def _add(self, old: cst.CSTNode, new: cst.CSTNode) -> None:
        scopes = (each for each in self._around if isinstance(each, cst.FunctionDef | cst.ClassDef))
        function = ".".join(scope.name.value for scope in scopes)
        statements = [each for each in self._around if isinstance(each, cst.BaseStatement | cst.MatchCase)]
        first = self.get_metadata(PositionProvider, statements[-1]).start.line
        place = self.get_metadata(PositionProvider, old)
        change = (self._tree.code_for_node(old), self._tree.code_for_node(new))
        key = (function, self._lines[place.start.line - 1].strip(), *change)
        self._alike[key] += 1
        name = f"{self._module}:{function}:{_hash(*key, self._alike[key])[:6]}"
        lines = range(first, place.end.line + 1)
        self.found.append(Mutant(name, self._module, place.start.line, lines, self._tree, old, new))


def _changes(node: cst.CSTNode) -> Iterator[cst.CSTNode]:
    for node_type, operator in OPERATORS:
        if isinstance(node, node_type):
            yield from operator(node)
    if _may_be_dropped(node):  # mutmut drops no statements
        yield cst.Pass()


def _may_be_dropped(node: cst.CSTNode) -> bool:
    """Not what binds a name or returns a value: its absence would only be an error of type."""
    if isinstance(node, cst.Assign):
        return all(isinstance(each.target, cst.Attribute | cst.Subscript) for each in node.targets)
    if isinstance(node, cst.Return):
        return node.value is None
    if isinstance(node, cst.Expr):
        return isinstance(node.value, cst.Call | cst.Await | cst.Yield | cst.From)
    return isinstance(node, cst.AugAssign | cst.Del | cst.Raise | cst.Break | cst.Continue)


def _is_left_alone(node: cst.CSTNode) -> bool:
    if isinstance(node, cst.Expr):
        return _is_left_alone(node.value)
    if isinstance(node, cst.Call):
        return bool(LOGGING.fullmatch(get_full_name_for_node(node.func) or ""))
    return isinstance(node, cst.Annotation | cst.Assert | cst.Decorator | cst.Parameters | cst.BaseString)
