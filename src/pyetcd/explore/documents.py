"""Parses JSON and YAML into trees whose scalars keep their spelling: `no`, `010` and `1.10` stay as written.

The input is untrusted. YAML is built from the parser's events, so that nesting and aliases can be bounded.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import lru_cache, partial

import yaml

from pyetcd.explore.work import Refused

DEPTH_MAX = 100
NODES_MAX = 700_000  # in YAML
ALIASED_MAX = 2_000_000  # characters and nodes that aliases may add
TOO_DEEP = f"the document is nested more than {DEPTH_MAX} levels deep"
_JSON_LITERAL = re.compile(r"true|false|-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_JSON_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"(?P<colon>\s*+:)?|[{}]|NaN|-?Infinity')
LOADER = yaml.CBaseLoader if yaml.__with_libyaml__ else yaml.BaseLoader

type Tree = str | bool | list[Tree] | dict[str, Tree] | None


class Bare(str):
    """A number or boolean, which JSON writes without quotes."""

    __slots__ = ()


class Name(str):
    """A name in a mapping that knows its line."""

    line: int

    @classmethod
    def at(cls, line: int, text: str) -> Name:
        name = cls(text)
        name.line = line
        return name


class LineUnknown(Refused):
    """An entry is refused. Parsing `with_lines`, which is slower, would tell its line."""


def refusal(name: str, problem: str) -> Refused:
    """Return the error for a problem with the entry `name` of a mapping."""
    return Refused(f"line {name.line}: {problem}") if isinstance(name, Name) else LineUnknown(problem)


def parse_json(text: str, *, with_lines: bool = False) -> Tree:
    """Return the document. `with_lines` makes each name a Name. Raises Refused."""
    bare = lru_cache(Bare)  # shares frequent numbers
    lines = _lines_of_names(text)

    def located(pairs: list[tuple[str, Tree]]) -> dict[str, Tree]:
        numbered = zip(next(lines), pairs, strict=True)
        return unique_mapping([(Name.at(line, name), value) for line, (name, value) in numbered])

    try:
        tree: Tree = json.loads(
            text,
            parse_int=bare,
            parse_float=bare,
            parse_constant=partial(_no_constant, text),
            object_pairs_hook=located if with_lines else unique_mapping,
        )
    except json.JSONDecodeError as error:
        problem = json_problem(error)
        raise Refused(f"invalid JSON in line {error.lineno}, column {error.colno}: {problem}") from None
    except RecursionError:
        raise Refused(TOO_DEEP) from None
    return tree


def json_problem(error: json.JSONDecodeError) -> str:
    """Describe a syntax error, without its position."""
    text, at = error.doc, error.pos
    if text[:at].rstrip().endswith(",") and text.startswith(("}", "]"), at):
        return "remove the comma before this bracket"
    return error.msg + _excerpt(text, at)


def to_json(tree: Tree, indent: str = "", depth: int = 0) -> str:
    """Write a tree on one line, or with each level indented by `indent`. Raises Refused."""
    if depth > DEPTH_MAX:
        raise Refused(TOO_DEEP)
    if not tree or not isinstance(tree, list | dict):
        return str(tree) if isinstance(tree, Bare) else json.dumps(tree, ensure_ascii=False)
    colon, line = (": ", "\n" + indent * depth) if indent else (":", "")
    if isinstance(tree, list):
        ends, items = "[]", [to_json(item, indent, depth + 1) for item in tree]
    else:
        ends, items = "{}", [to_json(name) + colon + to_json(tree[name], indent, depth + 1) for name in tree]
    return ends[0] + ",".join(line + indent + item for item in items) + line + ends[1]


def parse_yaml(text: str, *, any_tag: bool = False, with_lines: bool = False) -> list[Tree]:
    """Return the documents. Tags such as `!include` are refused, or ignored with `any_tag`."""
    events = yaml.parse(text, Loader=LOADER)
    builder = _Builder(events, any_tag, with_lines)
    try:
        return [builder.node(event, 0) for event in events if isinstance(event, yaml.NodeEvent)]
    except yaml.MarkedYAMLError as error:
        if error.problem == "exceeded maximum nesting depth":  # libyaml scans ahead of its events
            raise Refused(TOO_DEEP) from None
        line, at = (error.problem_mark.line + 1, error.problem_mark.index) if error.problem_mark else (1, 0)
        problem = "use spaces, not tabs" if text.startswith("\t", at) else error.problem
        if ":\xa0" in text:
            problem = f"{problem} (a colon in the file is followed by a no-break space)"
        raise Refused(f"invalid YAML in line {line}: {problem}{_excerpt(text, at)}") from None
    except yaml.reader.ReaderError as error:
        line = text.partition(chr(error.character))[0].count("\n") + 1
        raise Refused(f"invalid YAML in line {line}: {str(error).splitlines()[0]}") from None


def _excerpt(text: str, at: int) -> str:
    return f", at {text[at : at + 20]!r}" if at < len(text) else ", at the end"


def _lines_of_names(text: str) -> Iterator[list[int]]:
    """Yield the lines of each JSON object's names, in the order in which the objects end."""
    open_objects: list[list[int]] = []
    line, counted_to = 1, 0
    for token in _JSON_TOKEN.finditer(text):
        if token["colon"]:
            line += text.count("\n", counted_to, token.start())
            counted_to = token.start()
            open_objects[-1].append(line)
        elif token[0] == "{":
            open_objects.append([])
        elif token[0] == "}":
            yield open_objects.pop()


def _no_constant(text: str, name: str) -> None:
    at = next(token.start() for token in _JSON_TOKEN.finditer(text) if token[0] == name)
    raise json.JSONDecodeError(f"{name} is not a number", text, at)


def unique_mapping(pairs: list[tuple[str, Tree]]) -> dict[str, Tree]:
    """Build a mapping. Raise Refused if a name has two different values."""
    mapping: dict[str, Tree] = {}
    for name, value in pairs:
        if name in mapping and mapping[name] != value:
            raise refusal(name, f"{name!r} appears twice, with different values")
        mapping[name] = value
    return mapping


class _Builder:
    def __init__(self, events: Iterator[yaml.Event], any_tag: bool, with_lines: bool) -> None:
        self._with_lines = with_lines
        self._events = events
        self._any_tag = any_tag
        self._anchors: dict[str | None, tuple[Tree, int]] = {}  # with the expanded size
        self._nodes = 0
        self._size = 0
        self._aliased = 0

    def node(self, event: yaml.NodeEvent, depth: int) -> Tree:
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        if depth > DEPTH_MAX:
            raise Refused(TOO_DEEP)
        self._nodes += 1
        if self._nodes > NODES_MAX:
            raise Refused(f"the document has more than {NODES_MAX} values")
        tag = (getattr(event, "tag", None) or "").replace("tag:yaml.org,2002:", "!!")
        if tag not in ("", "!!str", "!!map", "!!seq") and not self._any_tag:
            raise _invalid(event, f"the tag {tag} is not supported")
        size_before = self._size
        self._size += 1
        if isinstance(event, yaml.ScalarEvent):
            self._size += len(event.value)
            tree = event.value if event.style or tag else _plain(event.value)
        elif isinstance(event, yaml.SequenceStartEvent):
            tree = [self.node(item, depth + 1) for item in self._children()]
        else:
            tree = self._pairs(depth + 1)
        if event.anchor:
            self._anchors[event.anchor] = tree, self._size - size_before
        return tree

    def _children(self) -> Iterator[yaml.NodeEvent]:
        while isinstance(event := next(self._events), yaml.NodeEvent):
            yield event

    def _pairs(self, depth: int) -> dict[str, Tree]:
        inherited: dict[str, Tree] = {}
        pairs = []
        children = self._children()
        for name in children:
            if not isinstance(name, yaml.ScalarEvent):
                raise _invalid(name, "a key must be text")
            self._size += len(name.value)
            value = self.node(next(children), depth)
            if name.value != "<<" or name.style:
                text = Name.at(_line(name), name.value) if self._with_lines else name.value
                pairs.append((text, value))
                continue
            for base in reversed(value) if isinstance(value, list) else [value]:
                if not isinstance(base, dict):
                    raise _invalid(name, "<< can merge only mappings")
                inherited |= base
        return inherited | unique_mapping(pairs)

    def _alias(self, event: yaml.AliasEvent) -> Tree:
        if event.anchor not in self._anchors:
            raise _invalid(event, f"the alias *{event.anchor} is not defined")
        tree, size = self._anchors[event.anchor]
        self._size += size
        self._aliased += size
        if self._aliased > ALIASED_MAX:
            raise _invalid(event, f"aliases expand to more than {ALIASED_MAX} characters")
        return tree


def _plain(text: str) -> Tree:
    if text in ("", "~", "null"):
        return None
    return Bare(text) if _JSON_LITERAL.fullmatch(text) else text


def _line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1


def _invalid(event: yaml.Event, problem: str) -> Refused:
    return Refused(f"invalid YAML in line {_line(event)}: {problem}")
