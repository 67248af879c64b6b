"""Reads the names and signatures that Python sources define. Compiled modules do not tell theirs.

A name is described as `name`, `name(a,b=,*,c)` or `async:name(a)`, where `=` marks a default. A class has its
constructor as `__init__(…)`, and `unpacks:3` if it unpacks to three values.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

Function = ast.FunctionDef | ast.AsyncFunctionDef
Scopes = dict[str, dict[str, str]]  # for each `module` and `module:Class`, the description of each name


@cache
def trees_in(source: Path) -> dict[str, ast.Module]:
    """Return the syntax tree of each module."""
    trees = {}
    for path in [*source.rglob("*.py"), source / "pyetcd/_native.pyi"]:
        if not path.stem.endswith(("_pb2", "__main__")):
            module = ".".join(path.relative_to(source).with_suffix("").parts).removesuffix(".__init__")
            tree = trees[module] = ast.parse(path.read_bytes())
            if path.suffix == ".pyi":  # the aliases in a stub exist only for type checkers
                tree.body = [node for node in tree.body if not isinstance(node, ast.Assign)]
    return trees


@cache
def scopes_in(source: Path) -> Scopes:
    scopes: Scopes = {}
    for module, tree in trees_in(source).items():
        _read_module(module, tree, scopes)
    return scopes


def _read_module(module: str, tree: ast.Module, scopes: Scopes) -> None:
    names = scopes[module] = {name: name for name in _exports(tree)}
    for node in _statements(tree.body):
        names.update(_defined(node, is_member=False))
        if isinstance(node, ast.ClassDef):
            inherited: dict[str, str] = {}
            for base in reversed(bases(node)):
                inherited |= scopes.get(f"{module}:{base}", {})
            scopes[f"{module}:{node.name}"] = inherited | _members(node)


def _exports(tree: ast.Module) -> Iterator[str]:
    """Yield the names in `__all__`, and those imported in the form `name as name`."""
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            yield from ast.literal_eval(node.value)
        for each in node.body if isinstance(node, ast.If) else [node]:
            if isinstance(each, ast.ImportFrom):
                yield from (alias.name for alias in each.names if alias.asname == alias.name)


def _statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    """Yield the statements that an import may run."""
    for node in body:
        if isinstance(node, ast.If) and ast.unparse(node.test).startswith(("TYPE_CHECKING", "__name__")):
            yield from _statements(node.orelse)
        elif isinstance(node, ast.If | ast.Try):
            yield from _statements(node.body + node.orelse)
        else:
            yield node


def _defined(node: ast.stmt, *, is_member: bool) -> dict[str, str]:
    if isinstance(node, Function) and not _has_decorator(node, "property", "setter"):
        name = "__init__" if node.name == "__new__" else node.name
        parameters = _parameters(node.args)
        if is_member and not _has_decorator(node, "staticmethod"):
            del parameters[0]
        prefix = "async:" if _is_awaited(node) else ""
        return {name: f"{prefix}{name}({','.join(parameters)})"}
    if isinstance(node, Function | ast.ClassDef):
        return {node.name: node.name}
    match node:
        case ast.Assign(value=ast.Call(func=ast.Name("TypeVar" | "ParamSpec"))):
            return {}
        case ast.Assign(targets=[ast.Name(name)], value=ast.Name() | ast.Attribute()) if is_member:
            return {name: f"alias:{name}"}  # of a method or of a value
    return {each.id: each.id for each in _targets(node) if isinstance(each, ast.Name)}


def _members(node: ast.ClassDef) -> dict[str, str]:
    members = {name: name for name in _assigned_to_self(node)}
    if "NamedTuple" in bases(node) or _has_decorator(node, "dataclass"):
        fields = list(_fields(node))
        members["__init__"] = f"__init__({','.join(fields)})"
        if "NamedTuple" in bases(node):
            members["unpacks"] = f"unpacks:{len(fields)}"
    for each in _statements(node.body):
        members.update(_defined(each, is_member=True))
    return members


def _assigned_to_self(node: ast.stmt) -> Iterator[str]:
    for target in _targets(node):
        match target:
            case ast.Attribute(ast.Name("self"), name):
                yield name
    for part in ("body", "orelse", "finalbody"):
        for each in getattr(node, part, ()):
            yield from _assigned_to_self(each)


def _fields(node: ast.ClassDef) -> Iterator[str]:
    """Yield the parameters of a dataclass or a named tuple."""
    if _has_decorator(node, "kw_only"):
        yield "*"
    for field in node.body:
        if not isinstance(field, ast.AnnAssign):
            continue
        name, text = ast.unparse(field.target), ast.unparse(field)
        if "KW_ONLY" in text:
            yield "*"
        elif "ClassVar" not in text and "init=False" not in text:
            has_default = field.value is not None and ("field(" not in text or "default" in text)
            yield f"{name}=" if has_default else name


def _parameters(arguments: ast.arguments) -> list[str]:
    found = [each.arg for each in arguments.posonlyargs + arguments.args]
    for at in range(len(found) - len(arguments.defaults), len(found)):
        found[at] += "="
    if arguments.posonlyargs:
        found.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg:
        found.append(f"*{arguments.vararg.arg}")
    elif arguments.kwonlyargs:
        found.append("*")
    for each, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True):
        found.append(f"{each.arg}=" if default else each.arg)
    if arguments.kwarg:
        found.append(f"**{arguments.kwarg.arg}")
    return found


def _targets(node: ast.stmt) -> list[ast.expr]:
    if isinstance(node, ast.Assign):
        return [each for target in node.targets for each in getattr(target, "elts", [target])]
    return [node.target] if isinstance(node, ast.AnnAssign) else []


def _is_awaited(node: Function) -> bool:
    if isinstance(node, ast.FunctionDef):
        return _has_decorator(node, "eager") and "Awaitable" in ast.unparse(node.returns)
    return not any(isinstance(each, ast.Yield) for each in ast.walk(node))


def bases(node: ast.ClassDef) -> list[str]:
    return [ast.unparse(base).partition("[")[0] for base in node.bases]


def _has_decorator(node: Function | ast.ClassDef, *words: str) -> bool:
    return any(word in ast.unparse(each) for each in node.decorator_list for word in words)
