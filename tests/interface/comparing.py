"""Tells whether a name that `sources.py` has described can still be used in the same way.

The name is looked up as a program would, in the modules as they are built. The source has its signature.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

from tests.interface.sources import scopes_in

SOURCE = Path(__file__).parents[2] / "src"
EXTRAS = ("obstore", "opentelemetry")  # the quick tests run without them


def losses(scope: str, released: str) -> list[str]:
    """Return what a program would miss: `module`, `module:name`, or `module:name(changes)`."""
    module_name, _, class_name = scope.partition(":")
    try:
        module = import_module(module_name)
    except ModuleNotFoundError as error:
        return [] if str(error.name).startswith(EXTRAS) else [module_name]
    name = released.partition("(")[0].rpartition(":")[2]
    if not hasattr(module, class_name or name):
        return [f"{module_name}:{class_name or name}"]
    found = getattr(module, class_name or name)
    if released.startswith("unpacks:"):
        return [] if len(getattr(found, "_fields", ())) == int(name) else [f"{scope}(unpacking)"]
    if class_name:
        path, present = f"{scope}.{name}".removesuffix(".__init__"), _member(found, name)
    elif "(" in released:
        path, present = f"{scope}:{name}", _function(found)
    else:
        return []
    if present is None:
        return [path]
    changed = ", ".join(changes(released, present))
    return [f"{path}({changed})"] if changed else []


def _function(function: object) -> str | None:
    if isinstance(function, type):
        return _member(function, "__init__")
    if not callable(function):
        return "value"
    return scopes_in(SOURCE).get(_home(function), {}).get(function.__name__, "alias:foreign")


def _member(owner: type, name: str) -> str | None:
    for base in owner.__mro__:
        members = scopes_in(SOURCE).get(f"{_home(base)}:{base.__name__}", {})
        if name in members:
            return members[name]
    if name == "__init__":
        return "__init__()"
    return "alias:foreign" if hasattr(owner, name) else None


def _home(definition: object) -> str:
    module = definition.__module__
    return "pyetcd._native" if module in ("builtins", "_native") else module


def changes(released: str, present: str) -> Iterator[str]:
    """Yield why a use of `released` fails on `present`: `kind`, `order`, `-lost` or `+required`."""
    if released == present or "alias:" in released + present:
        return
    if ("(" in released, "async:" in released) != ("(" in present, "async:" in present):
        yield "kind"
        return
    before, now = _parameters(released), _parameters(present)
    old_order, new_order = _positional(before), _positional(now)
    for at in range(min(len(old_order), len(new_order))):
        if "/" in before[at + 1 :] or old_order[at].startswith("_"):  # no caller uses its name
            before[at] = before[at].replace(old_order[at], new_order[at])
            old_order[at] = new_order[at]
    old_names, new_names = [_name(each) for each in before], [_name(each) for each in now]
    if any(name in new_names and new_order[at : at + 1] != [name] for at, name in enumerate(old_order)):
        yield "order"
    if "/" in now and "/" not in before:
        yield "order"
    yield from (f"-{name}" for name in old_names if name not in (*new_names, "*", "/"))
    yield from (f"+{each}" for each in now if each.isidentifier() and each not in before)


def _parameters(described: str) -> list[str]:
    return described.partition("(")[2].removesuffix(")").replace(",", " ").split()


def _positional(parameters: list[str]) -> list[str]:
    names = []
    for each in parameters:
        if each.startswith("*"):
            break
        if each != "/":
            names.append(_name(each))
    return names


def _name(parameter: str) -> str:
    if parameter.startswith("**"):
        return "**keywords"
    if parameter.startswith("*") and parameter != "*":
        return "*arguments"
    return parameter.removesuffix("=")
