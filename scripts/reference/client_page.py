"""Generates the page of the Python client from its signatures and docstrings.

It reads the source, which has the annotations as they were written, and the docstrings of fields.
"""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from itertools import pairwise

import pyetcd
from pyetcd.client import arguments, txn
from pyetcd.client.blocking import admin, leases
from pyetcd.client.blocking import client as client_module
from reference.markdown import block

HEAD = """# The Python client: reference

*Generated from the docstrings in `src/pyetcd/client`.* [The guide](../python/index.md) has examples.

This page shows the blocking client. `connect_async` returns an `AsyncClient` with the same methods, which are
coroutines where they wait. Its classes have the same names after `Async`. `Data` is `str` or `bytes`.
"""
_BUILDERS = "when get put delete exists missing value version create_revision mod_revision lease_id"
_LINE_MAX = 90
_DEFAULTS = vars(client_module) | vars(admin)  # the constants that signatures name
_EXPORTED = [getattr(pyetcd, name) for name in dir(pyetcd) if name[0].isupper()]
SECTIONS = {
    "The client": [
        pyetcd.connect,
        pyetcd.Options,
        pyetcd.Client,
        arguments.RangeOptions,
        arguments.PageOptions,
    ],
    "Transactions": [pyetcd.Transaction, pyetcd.Txn, pyetcd.TxnResult],
    "Conditions and operations in `pyetcd.client.txn`": [getattr(txn, name) for name in _BUILDERS.split()],
    "Watches and mirrors": [pyetcd.Watch, pyetcd.Mirror, pyetcd.MirrorSnapshot, pyetcd.Changes],
    "Leases and locks": [pyetcd.Lease, pyetcd.Lock, pyetcd.Semaphore, pyetcd.Election, pyetcd.Registration],
    "Acquisitions": [pyetcd.Acquisition, pyetcd.Slot, pyetcd.Leadership],
    "Recipes": [pyetcd.Queue, pyetcd.Job, pyetcd.Shards, pyetcd.Shard, pyetcd.Counter, pyetcd.Settings],
    "Administration": [leases.Leases, admin.Cluster, admin.Maintenance, admin.Auth],
    "Results": [each for each in _EXPORTED if issubclass(each, tuple)],
    "Errors": [each for each in _EXPORTED if issubclass(each, Exception)],
}


def client() -> str:
    parts = [HEAD]
    for title, definitions in SECTIONS.items():
        parts.append(f"## {title}\n")
        for definition in definitions:
            parts.append(f"### {definition.__name__} {{#{definition.__name__}}}\n")
            parts += _class(definition) if isinstance(definition, type) else _function(_parsed(definition))
    return "\n".join(parts)


def _parsed(definition: object) -> ast.stmt:
    return ast.parse(inspect.getsource(definition)).body[0]


def _class(kind: type) -> Iterator[str]:
    """Describe a class with its members, also those of its bases that have no section of their own."""
    listed = [each for section in SECTIONS.values() for each in section]
    if base := next((each for each in kind.__mro__[1:] if each in listed), None):
        yield f"A kind of [{base.__name__}](#{base.__name__}).\n"
    yield f"{ast.get_docstring(_parsed(kind)) or ''}\n"
    members: dict[str, list[str]] = {}
    for each in reversed(kind.__mro__):
        if each.__module__.startswith("pyetcd.") and not (base and issubclass(base, each)):
            members |= _members(_parsed(each))
    for name, description in members.items():
        if not name.startswith("_"):
            yield f"#### `{name}` {{#{kind.__name__}.{name}}}\n" if len(description) > 1 else ""
            yield from description


def _members(node: ast.ClassDef) -> Iterator[tuple[str, list[str]]]:
    """Yield each name with its paragraphs. The implementation of overloads comes last, and replaces them."""
    for member, following in pairwise([*node.body, None]):
        match member:
            case ast.FunctionDef(name):
                yield name, _function(member)
            case ast.AnnAssign(ast.Name(name), annotation):
                text = following.value.value if isinstance(following, ast.Expr) else ""
                yield name, [f"- `{name}: {ast.unparse(annotation)}` {text}\n"]
            case ast.Assign([ast.Name(name)], ast.Attribute() as original):
                target = ast.unparse(original)
                yield name, [f"- `{name}` is another name for [{target}](#{target}).\n"]


def _function(node: ast.FunctionDef) -> list[str]:
    parameters = ast.unparse(node.args).removeprefix("self").removeprefix(", ").replace("=", " = ")
    parameters = re.sub(r"(?<== )[A-Z_]{4,}", lambda name: repr(_DEFAULTS[name[0]]), parameters)
    if len(parameters) > _LINE_MAX:
        parameters = "".join(f"\n    {each}," for each in re.split(r", (?=\*|\w+:)", parameters)) + "\n"
    is_property = any(ast.unparse(each) == "property" for each in node.decorator_list)
    head = f"{node.name}:" if is_property else f"{node.name}({parameters}) ->"
    return [block(f"{head} {ast.unparse(node.returns)}", "python"), f"{ast.get_docstring(node) or ''}\n"]
