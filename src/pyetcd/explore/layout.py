"""Lays out JSON and YAML for reading. Only white space changes: numbers, escapes and quotes stay."""

from __future__ import annotations

import re

import yaml

from pyetcd.explore.documents import parse_json, parse_yaml
from pyetcd.explore.work import Refused

INDENT = "  "
_TOKEN = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}\[\],:]|[^\s{}\[\],:"]+')


def indented_json(text: str) -> str:
    """Put each field and item on its own line. Raises Refused."""
    parts, depth = [], 0
    for token in _tokens(text):
        if token in ("{", "[", ","):
            depth += token != ","
            parts.append(f"{token}\n{INDENT * depth}")
        elif token in ("}", "]"):
            depth -= 1
            parts.append(f"\n{INDENT * depth}{token}")
        else:
            parts.append(": " if token == ":" else token)
    return "".join(parts) + _ending(text)


def one_line_json(text: str, gap: str) -> str:
    """Put a document on one line, with `gap` after each comma and colon. Raises Refused."""
    return "".join(token + gap if token in (",", ":") else token for token in _tokens(text)) + _ending(text)


def indented_yaml(text: str) -> str:
    """Write all collections as blocks, evenly indented. Raises Refused, also if a comment would be lost."""
    documents = parse_yaml(text, any_tag=True)
    events = list(yaml.parse(text, Loader=yaml.BaseLoader))
    for event in events:
        if isinstance(event, yaml.CollectionStartEvent):
            event.flow_style = False
    result: str = yaml.emit(events, allow_unicode=True, width=1 << 30)
    if result.count("#") != text.count("#"):
        raise Refused("formatting this YAML would drop its comments")
    if parse_yaml(result, any_tag=True) != documents:
        raise Refused("formatting this YAML would change its meaning")
    return result


def _tokens(text: str) -> list[str]:
    parse_json(text)
    return [
        token[0] + token[-1] if token[0] in "{[" and token[1:] else token for token in _TOKEN.findall(text)
    ]


def _ending(text: str) -> str:
    return text[len(text.rstrip()) :]
