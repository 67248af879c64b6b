"""Compares structured values field by field, and merges two edits of one JSON object.

Items of a list are paired by their `name` or `type` if each has its own, as in Kubernetes' objects, and
otherwise by their position.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from pyetcd.explore.documents import DEPTH_MAX, TOO_DEEP, Tree, parse_json, parse_yaml, to_json
from pyetcd.explore.work import Refused
from pyetcd.proto.decoding import json_text, kubernetes

ITEM_NAMES = ("name", "type")
BOOKKEEPING = "metadata.managedFields"  # Kubernetes rewrites it with every change


@dataclass(frozen=True, slots=True)
class FieldChange:
    """A field such as `spec.containers[web].image`, with its values as JSON. None is an absent field."""

    path: str
    old: str | None
    new: str | None


def changed_fields(old: bytes, new: bytes) -> list[FieldChange]:
    """Compare two Kubernetes objects, or JSON or YAML documents. Other values have no fields."""
    try:
        found = list(_changes("", _tree(old), _tree(new), 0))
    except Refused, kubernetes.NoObject, UnicodeError:
        return []
    return [each for each in found if not each.path.startswith(BOOKKEEPING)] or found


def merge(original: str, theirs: str, yours: str) -> tuple[Tree, list[str]] | None:
    """Make both edits of a JSON object. Return the result and the fields that both changed, where yours win.

    Return None unless all three are JSON objects.
    """
    clashes: list[str] = []

    def merged(path: str, base: dict[str, Tree], their: dict[str, Tree], your: dict[str, Tree]) -> Tree:
        tree: dict[str, Tree] = {}
        for name in your | their:
            old, one, other = (_text(side, name) for side in (base, their, your))
            parts = base.get(name), their.get(name), your.get(name)
            if isinstance(parts[0], dict) and isinstance(parts[1], dict) and isinstance(parts[2], dict):
                tree[name] = merged(f"{path}{name}.", parts[0], parts[1], parts[2])
                continue
            if len({old, one, other}) == 3:
                clashes.append(path + name)
            if name in (side := their if other == old else your):
                tree[name] = side[name]
        return tree

    with suppress(Refused):
        base, their, your = map(parse_json, (original, theirs, yours))
        if isinstance(base, dict) and isinstance(their, dict) and isinstance(your, dict):
            return merged("", base, their, your), clashes
    return None


def _tree(value: bytes) -> Tree:
    is_object = value.startswith((kubernetes.ENVELOPE, kubernetes.FRAME))
    text = json_text.dumps(kubernetes.decode(value)) if is_object else value.decode()
    trees = [parse_json(text)] if text.lstrip().startswith(("{", "[")) else parse_yaml(text, any_tag=True)
    if len(trees) != 1 or not isinstance(trees[0], dict | list):
        raise Refused("the value has no fields")
    return trees[0]


def _changes(path: str, old: Tree, new: Tree, depth: int) -> Iterator[FieldChange]:
    if depth > DEPTH_MAX:
        raise Refused(TOO_DEEP)
    if isinstance(old, dict) and isinstance(new, dict):
        before, after, label = old, new, ".{}" if path else "{}"
    elif isinstance(old, list) and isinstance(new, list):
        (before, after), label = _paired(old, new), "[{}]"
    else:
        if (texts := (to_json(old), to_json(new)))[0] != texts[1]:
            yield FieldChange(path, *texts)
        return
    for name in after | before:
        if name in before and name in after:
            yield from _changes(path + label.format(name), before[name], after[name], depth + 1)
        else:
            yield FieldChange(path + label.format(name), _text(before, name), _text(after, name))


def _paired(*lists: list[Tree]) -> list[dict[str, Tree]]:
    for field in ITEM_NAMES:
        named: list[dict[str, Tree]] = [
            {str(item[field]): item for item in items if isinstance(item, dict) and field in item}
            for items in lists
        ]
        if list(map(len, named)) == list(map(len, lists)):
            return named
    return [{str(index): item for index, item in enumerate(items)} for items in lists]


def _text(fields: dict[str, Tree], name: str) -> str | None:
    return to_json(fields[name]) if name in fields else None
