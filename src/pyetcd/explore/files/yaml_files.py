"""Writes the entries of a YAML export with libyaml. PyYAML's own emitter takes 1.6 ms for each kilobyte."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain

import yaml

from pyetcd.proto.decoding.yaml_text import ENDLESS, style_of

_DUMPER = yaml.CSafeDumper if yaml.__with_libyaml__ else yaml.SafeDumper
_RESOLVER = yaml.resolver.Resolver()


def entries(pairs: Iterable[tuple[str, str]]) -> str:
    """Return the lines for some names and values of the file's mapping.

    The emitter gets events, because `yaml.serialize` would resolve the type of each text twice.
    """
    events = chain(
        [yaml.StreamStartEvent(), yaml.DocumentStartEvent(), yaml.MappingStartEvent(None, None, True)],
        map(_scalar, chain.from_iterable(pairs)),
        [yaml.MappingEndEvent(), yaml.DocumentEndEvent(), yaml.StreamEndEvent()],
    )
    text: str = yaml.emit(events, Dumper=_DUMPER, allow_unicode=True, width=ENDLESS)
    # An end marker follows a value that ends with blank lines.
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


def _scalar(text: str) -> yaml.ScalarEvent:
    style = style_of(text)
    may_be_bare = (
        not style and _RESOLVER.resolve(yaml.ScalarNode, text, (True, False)) == "tag:yaml.org,2002:str"
    )
    return yaml.ScalarEvent(None, None, (may_be_bare, True), text, None, None, style)
