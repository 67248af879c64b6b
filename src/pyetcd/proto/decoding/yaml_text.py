"""Writes messages and decoded objects as YAML.

The same value always gives the same text. PyYAML's own emitter writes it, because libyaml writes some
characters differently. Lines are not folded and keys are not sorted. A string is quoted if any YAML version
would read it as a number or boolean.
"""

from __future__ import annotations

from binascii import b2a_base64

import yaml

from pyetcd.proto.decoding.json_text import Json, Number, as_object
from pyetcd.proto.lite import Event, KeyValue, Message, as_message

NUMBER_BEGINS = tuple("0123456789+-.")
TRUTHS = ("y", "Y", "n", "N")  # booleans in YAML 1.1; PyYAML quotes the longer ones itself
ENDLESS = 1 << 30  # columns
_NO_TEXT = dict.fromkeys(range(0xD800, 0xE000), "\ufffd")  # surrogates stand for invalid UTF-8


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: object) -> bool:
        return True


def style_of(text: str) -> str | None:
    if "\x85" in text or "\u2028" in text or "\u2029" in text:  # line breaks in YAML 1.1
        return '"'
    if "\n" in text:
        return "|"
    return "'" if text.startswith(NUMBER_BEGINS) or text in TRUTHS else None


def _text(dumper: _Dumper, text: str) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style_of(text))


def _number(dumper: _Dumper, number: Number) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:float", number)


_Dumper.add_representer(str, _text)
_Dumper.add_representer(Number, _number)


def document(value: Json) -> str:
    """Return the value as a YAML document that ends with a newline."""
    text: str = yaml.dump(
        _plain(value),
        Dumper=_Dumper,
        default_flow_style=False,
        sort_keys=False,
        allow_unicode=True,
        width=ENDLESS,
    )
    # PyYAML adds an end marker after a bare scalar.
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


def _plain(value: Json) -> object:
    """Convert to built-in types. Messages become dictionaries, and bytes become base64."""
    if isinstance(value, bytes):
        return b2a_base64(value, newline=False).decode()
    if isinstance(value, Number):
        return value
    if isinstance(value, str):
        return value if value.isascii() else value.translate(_NO_TEXT)
    if value is None or isinstance(value, int):
        return value
    if isinstance(value, Message | KeyValue | Event):
        value = as_object(as_message(value))
    if hasattr(value, "items"):
        return {_plain(name): _plain(item) for name, item in value.items()}
    return [_plain(item) for item in value]
