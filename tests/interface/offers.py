"""Decides which of the names in a source tree a release offers.

* A public module offers its names without a leading underscore, and its classes offer their members, also
  those that they inherit from other modules.
* What a public module exports from an inner one is offered under the exported name.
* An inner type in an offered signature is offered where it is defined, because callers need to import it.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.interface.sources import Function, bases, scopes_in, trees_in

NOT_OFFERED = {"__all__", "__slots__", "__getattr__", "__post_init__", "__del__", "__repr__", "TYPE_CHECKING"}


class Place(NamedTuple):
    """A name at the top level of a module."""

    module: str
    name: str


def offered_names(source: Path) -> set[tuple[str, str]]:
    """Return the scope and the description of each offered name."""
    tree = _SourceTree(source)
    public = [module for module in tree.modules if not _is_inner(module)]
    facts = {(module, "__name__") for module in public}
    places = [Place(module, name) for module in public for name in tree.scopes[module] if _is_offered(name)]
    reached = {tree.definition(place) for place in places}
    while places:
        place = places.pop()
        home = tree.definition(place)
        if home != place and not _is_inner(home.module):
            facts.add((place.module, place.name))  # its own module offers the rest
            continue
        facts.add((place.module, tree.scopes[home.module][home.name]))
        facts.update((f"{place.module}:{place.name}", member) for member in tree.members(home).values())
        exposed = {each for each in tree.types_in_signatures(home) if _is_offered(each.name)} - reached
        reached |= exposed
        places += exposed
    return facts


class _SourceTree:
    """Follows names through the imports and the base classes of a source tree."""

    def __init__(self, source: Path) -> None:
        self.modules = trees_in(source)
        self.scopes = scopes_in(source)
        self._imports = {
            Place(module, alias.asname or alias.name): Place(node.module, alias.name)
            for module, tree in self.modules.items()
            for node in ast.walk(tree)
            if isinstance(node, ast.ImportFrom) and node.module in self.modules
            for alias in node.names
            if alias.name in self.scopes[node.module] and node.module != module
        }
        self._nodes = {
            Place(module, node.name): node
            for module, tree in self.modules.items()
            for node in tree.body
            if isinstance(node, Function | ast.ClassDef)
        }

    def definition(self, place: Place) -> Place:
        """Return where a name is defined. That is `place` itself unless it is imported from this tree."""
        while place in self._imports and place not in self._nodes:
            place = self._imports[place]
        return place

    def members(self, place: Place) -> dict[str, str]:
        """Return the description of each offered member of a class. Other names have none."""
        members: dict[str, str] = {}
        for module, name in reversed(list(self._with_bases(place))):
            members |= self.scopes.get(f"{module}:{name}", {})
        return {name: description for name, description in members.items() if _is_offered(name)}

    def types_in_signatures(self, place: Place) -> Iterator[Place]:
        """Yield the definitions that annotate a function, or the offered methods and fields of a class."""
        for each in self._with_bases(place):
            for annotation in _annotations(self._nodes[each]):
                for node in ast.walk(annotation):
                    if isinstance(node, ast.Name):
                        home = self.definition(Place(each.module, node.id))
                        if home.name in self.scopes[home.module]:
                            yield home

    def _with_bases(self, place: Place) -> Iterator[Place]:
        if node := self._nodes.get(place):
            yield place
            for base in bases(node) if isinstance(node, ast.ClassDef) else ():
                yield from self._with_bases(self.definition(Place(place.module, base)))


def _annotations(node: ast.stmt) -> Iterator[ast.expr]:
    if isinstance(node, ast.ClassDef):
        for member in node.body:
            yield from _annotations(member)
    elif isinstance(node, Function) and _is_offered(node.name):
        parameters = [each.annotation for each in ast.walk(node.args) if isinstance(each, ast.arg)]
        yield from filter(None, [*parameters, node.returns])
    elif isinstance(node, ast.AnnAssign) and _is_offered(ast.unparse(node.target)):
        yield node.annotation


def _is_inner(module: str) -> bool:
    return "._" in module.replace("._native", "")


def _is_offered(name: str) -> bool:
    return name not in NOT_OFFERED and (name.endswith("__") or not name.startswith("_"))
