"""Compares two values of a key line by line, in the most readable form that both have.

The forms are, best first: a Kubernetes object as YAML (if requested), indented JSON, text, and a hex dump. A
form is skipped if it makes two different values look the same. Terminal control characters are escaped.

A comparison takes bounded time. If too many lines differ, all old lines are shown, followed by all new ones.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from difflib import SequenceMatcher
from itertools import islice

from pyetcd.base import gotext
from pyetcd.proto.decoding.json_text import Number

Form = Callable[[bytes], list[str] | None]  # None: the value has no such form
Forms = Sequence[Form]

CONTEXT = 3  # unchanged lines around a difference
COMPARED_LINES_MAX = 2000  # on either side
DUMPED_LINES_MAX = 64  # per change
DUMPED_BYTES = 16  # per line

_scalar = json.JSONEncoder(ensure_ascii=False).encode


def forms(decoding: str) -> Forms:
    """Return the forms to try for this value of `--decode`."""
    general = (json_lines, text_lines, dump_lines)
    return (object_lines, *general) if decoding else general


def plain(value: bytes, in_forms: Forms) -> Iterator[str]:
    """Return the lines of one value, each indented by a space."""
    texts, is_dump = _in_one_form([value], in_forms)
    shown = (f" {line}" for line in texts[0])
    return _shortened(shown) if is_dump else shown


def change(old: bytes | None, new: bytes | None, in_forms: Forms, *, whole: bool = False) -> Iterator[str]:
    """Return the diff from `old` to `new`. None stands for an absent value.

    A line begins with `-`, `+` or, if it is unchanged, a space. An `@@` line marks a gap. A long diff of
    dumps is shortened, unless it is to be `whole`.
    """
    if old == new:
        return iter(())
    texts, is_dump = _in_one_form([value for value in (old, new) if value is not None], in_forms)
    shown = _change([] if old is None else texts[0], [] if new is None else texts[-1])
    return _shortened(shown) if is_dump and not whole else shown


def _shortened(lines: Iterator[str]) -> Iterator[str]:
    yield from islice(lines, DUMPED_LINES_MAX)
    rest = sum(1 for _ in lines)
    if rest:
        yield f"… {rest} more lines"


def _in_one_form(values: list[bytes], in_forms: Forms) -> tuple[list[list[str]], bool]:
    """Return each value's lines in the first common form that tells them apart, and if it is a dump."""
    for form in in_forms:
        texts = [text for text in map(form, values) if text is not None]
        if len(texts) == len(values) and (len(texts) < 2 or texts[0] != texts[1]):
            return texts, form is dump_lines
    raise AssertionError("a dump tells any two values apart")


def _change(old: list[str], new: list[str]) -> Iterator[str]:
    head = _common(old, new)
    tail = _common(old[head:][::-1], new[head:][::-1])
    first, last = max(0, head - CONTEXT), max(0, tail - CONTEXT)
    old, new = old[first : len(old) - last], new[first : len(new) - last]
    around = head - first, tail - last
    if max(len(old), len(new)) > COMPARED_LINES_MAX:
        groups = [[("replace", around[0], len(old) - around[1], around[0], len(new) - around[1])]]
    else:
        groups = list(SequenceMatcher(None, old, new).get_grouped_opcodes(CONTEXT))
    for group in groups:
        if first or group[0][3]:
            yield f"@@ line {first + group[0][3] + 1} @@"
        for what, old_begin, old_end, new_begin, new_end in group:
            if what == "equal":
                yield from (f" {line}" for line in new[new_begin:new_end])
                continue
            yield from (f"-{line}" for line in old[old_begin:old_end])
            yield from (f"+{line}" for line in new[new_begin:new_end])


def _common(old: list[str], new: list[str]) -> int:
    """Return the number of equal lines at the beginning."""
    count = 0
    for one, other in zip(old, new, strict=False):
        if one != other:
            break
        count += 1
    return count


def object_lines(value: bytes) -> list[str] | None:
    from pyetcd.proto.decoding import kubernetes, yaml_text

    try:
        shown = kubernetes.decode(value)
    except kubernetes.NoObject:
        return None
    return _escaped(yaml_text.document(shown).removesuffix("\n"))


def json_lines(value: bytes) -> list[str] | None:
    """Return indented JSON. Numbers keep their spelling, and a repeated name appears each time."""
    if not value.startswith((b"{", b"[")):
        return None
    try:
        tree = json.loads(value, parse_int=Number, parse_float=Number, object_pairs_hook=tuple)
        return _escaped(_indented(tree, "\n"))
    except ValueError, RecursionError:
        return None


def _indented(tree: object, line_start: str) -> str:
    """Write parsed JSON, in which an object is a tuple of pairs."""
    inner = line_start + "  "
    if isinstance(tree, tuple):
        ends, items = "{}", [f"{_scalar(name)}: {_indented(item, inner)}" for name, item in tree]
    elif isinstance(tree, list):
        ends, items = "[]", [_indented(item, inner) for item in tree]
    else:
        return str(tree) if isinstance(tree, Number) else _scalar(tree)
    return ends[0] + ",".join(inner + item for item in items) + line_start + ends[1] if items else ends


def text_lines(value: bytes) -> list[str] | None:
    try:
        text = value.decode()
    except UnicodeDecodeError:
        return None
    return None if any(rune < " " and rune not in "\t\n\r" for rune in text) else _escaped(text)


def _escaped(text: str) -> list[str]:
    """Split the text into lines, with unprintable characters escaped as in Go."""
    if text.isascii() and text.replace("\n", "").isprintable():
        return text.split("\n")
    return "".join(map(_rune, text)).split("\n")


def _rune(rune: str) -> str:
    return rune if rune in "\t\n" or rune.isprintable() else gotext.quote(rune)[1:-1]


def dump_lines(value: bytes) -> list[str]:
    """Return a hex dump with offsets and an ASCII column."""
    shown = []
    for at in range(0, len(value), DUMPED_BYTES):
        line = value[at : at + DUMPED_BYTES]
        text = "".join(chr(byte) if 0x20 <= byte < 0x7F else "." for byte in line)
        shown.append(f"{at:08x}  {line.hex(' '):<{DUMPED_BYTES * 3}} {text}")
    return shown
