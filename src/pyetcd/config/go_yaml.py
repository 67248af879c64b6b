"""Reads YAML by the rules of etcd's library, go-yaml 2.

Unlike in PyYAML, `y` is true, `10:20` and dates are strings, and `0o17` and `1e5` are numbers, like `017`. A
tab may follow a colon. Only the first of several documents counts.

go-yaml's parser is a translation of libyaml, which PyYAML also uses if it was built with it. Without libyaml,
PyYAML rejects tabs in more places.
"""

from __future__ import annotations

import math
import re
from typing import Any, Final

import yaml

_TAG: Final = "tag:yaml.org,2002:"
_TEXT, _INT, _FLOAT, _BOOL, _NULL = (_TAG + name for name in ("str", "int", "float", "bool", "null"))
_WORDS: Final[dict[str, tuple[str, object]]] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON"), (_BOOL, True)),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF"), (_BOOL, False)),
    **dict.fromkeys(("true", "True", "TRUE"), (_BOOL, True)),
    **dict.fromkeys(("false", "False", "FALSE"), (_BOOL, False)),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), (_NULL, None)),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), (_FLOAT, math.nan)),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), (_FLOAT, math.inf)),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), (_FLOAT, -math.inf)),
    "<<": (_TAG + "merge", "<<"),
}
_INTEGER: Final = re.compile(r"[-+]?(0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|0|[1-9][0-9]*)")
_NUMBER: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_INTEGERS: Final = range(-(1 << 63), 1 << 64)


class NotYaml(Exception):
    """The file is not valid YAML. The message is etcd's."""


def _plain(text: str) -> tuple[str, object]:
    """The tag and value of a scalar without quotes."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return _TEXT, text
    number = text.replace("_", "")
    if _INTEGER.fullmatch(number):
        digits = number.lstrip("+-")
        is_octal = len(digits) > 1 and digits[0] == "0" and digits[1] in "01234567"
        value = int(digits, 8 if is_octal else 0)
        value = -value if number[0] == "-" else value
        if value in _INTEGERS:
            return _INT, value
    if _NUMBER.fullmatch(number):
        return _FLOAT, float(number)
    return _TEXT, text


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]
    def resolve(self, kind: type[yaml.Node], value: str, implicit: tuple[bool, bool]) -> str:
        if kind is yaml.ScalarNode:
            return _plain(value)[0] if implicit[0] else _TEXT
        tag: str = super().resolve(kind, value, implicit)
        return tag


def _value(loader: yaml.SafeLoader, node: yaml.ScalarNode) -> object:
    tag, value = _plain(node.value)
    if tag != node.tag and (tag, node.tag) != (_INT, _FLOAT):
        found, wanted = (f"!!{name.removeprefix(_TAG)}" for name in (tag, node.tag))
        raise NotYaml(f"yaml: cannot decode {found} `{node.value}` as a {wanted}")
    return value


for _tag in (_INT, _FLOAT, _BOOL, _NULL):
    _Loader.add_constructor(_tag, _value)


def load(text: str) -> Any:
    """Return the first document, or None if there is none. Raise NotYaml."""
    try:
        loader = _Loader(text)
        try:
            return loader.get_data() if loader.check_data() else None
        finally:
            loader.dispose()
    except yaml.MarkedYAMLError as error:
        raise NotYaml(f"yaml: {_line(error)}{error.problem}") from None
    except yaml.reader.ReaderError as error:
        raise NotYaml(f"yaml: {error.reason}") from None
    except (yaml.YAMLError, RecursionError, ValueError) as error:
        raise NotYaml(f"yaml: {error}") from None


def top_level_keys(text: str) -> list[str]:
    """Return the keys of a mapping that `load` has read, with the repeated ones, which `load` drops."""
    loader = _Loader(text)
    try:
        return [str(key.value) for key, _ in loader.get_node().value] if loader.check_node() else []
    finally:
        loader.dispose()


def _line(error: yaml.MarkedYAMLError) -> str:
    """Return the line prefix of the error message, numbered as go-yaml does."""
    problem, context = error.problem_mark, error.context_mark
    if problem is not None and problem.line:
        return f"line {problem.line + isinstance(error, yaml.scanner.ScannerError)}: "
    return f"line {context.line}: " if context is not None and context.line else ""
