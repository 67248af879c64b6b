"""Flags and their values as in pflag, with a short constructor for each common kind."""

from __future__ import annotations

from pyetcd.base import gotext

FlagValue = str | bool | int | list[str]

SECOND_NS = 1_000_000_000


class Flag:
    """One flag and its current value.

    `kind` is `string`, `bool`, `int` or `uint` (both 64 bits), `uint32`, `duration` (nanoseconds) or
    `strings` (a comma-separated list). `choices` are offered by shell completion and do not restrict the
    value. A repeated flag keeps its last value, or is refused if it `is_single`.
    """

    __slots__ = (
        "changed",
        "choices",
        "default",
        "hidden",
        "is_single",
        "kind",
        "name",
        "required",
        "shorthand",
        "usage",
        "value",
        "with_days",
    )

    def __init__(
        self,
        name: str,
        kind: str,
        default: FlagValue,
        usage: str,
        shorthand: str = "",
        hidden: bool = False,
        choices: tuple[str, ...] = (),
    ) -> None:
        self.name = name
        self.kind = kind
        self.default = default
        self.value = default
        self.usage = usage
        self.shorthand = shorthand
        self.hidden = hidden
        self.choices = choices
        self.required = False
        self.is_single = False
        self.with_days = False
        self.changed = False

    @property
    def spellings(self) -> frozenset[str]:
        return frozenset((f"--{self.name}", f"-{self.shorthand}")) - {"-"}

    def set(self, text: str) -> None:
        """Parse and store a value from the command line or the environment. Raises GoValueError."""
        if self.kind == "bool":
            self.value = gotext.parse_bool(text)
        elif self.kind == "int":
            self.value = gotext.parse_int(text)
        elif self.kind == "uint":
            self.value = gotext.parse_uint(text)
        elif self.kind == "uint32":
            self.value = gotext.parse_uint(text, 32)
        elif self.kind == "duration":
            self.value = gotext.parse_duration_ns(text, with_days=self.with_days)
        elif self.kind == "strings":
            items = split_list(text)
            self.value = [*self.value, *items] if self.changed and isinstance(self.value, list) else items
        else:
            self.value = text
        self.changed = True

    def shown(self, value: FlagValue) -> str:
        """Format a value as pflag prints it."""
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, list):
            return f"[{','.join(value)}]"
        if isinstance(value, int):
            return gotext.duration_ns(value) if self.kind == "duration" else str(value)
        return value


def split_list(text: str) -> list[str]:
    """Split `text` at commas, as Go's encoding/csv does, and at line breaks, where pflag would stop."""
    line = text.strip().replace(",\n", ",").replace("\n", ",") if "\n" in text else text
    if not line:
        return []
    items: list[str] = []
    at = 0
    while True:
        item, at = _quoted_item(line, at) if line[at : at + 1] == '"' else _plain_item(line, at)
        items.append(item)
        if at >= len(line):
            return items
        at += 1


def _plain_item(line: str, at: int) -> tuple[str, int]:
    end = line.find(",", at)
    end = len(line) if end < 0 else end
    item = line[at:end]
    if '"' in item:
        column = at + item.index('"') + 1
        raise gotext.GoValueError(f'parse error on line 1, column {column}: bare " in non-quoted-field')
    return item, end


def _quoted_item(line: str, at: int) -> tuple[str, int]:
    item = ""
    start = at + 1
    while True:
        end = line.find('"', start)
        if end < 0 or line[end + 1 : end + 2] not in ("", ",", '"'):
            column = len(line) + 1 if end < 0 else end + 1
            raise gotext.GoValueError(
                f'parse error on line 1, column {column}: extraneous or missing " in quoted-field'
            )
        item += line[start:end]
        if line[end + 1 : end + 2] != '"':
            return item, end + 1
        item += '"'
        start = end + 2


def switch(name: str, usage: str, shorthand: str = "", on: bool = False) -> Flag:
    return Flag(name, "bool", on, usage, shorthand)


def text(name: str, default: str, usage: str, shorthand: str = "", choices: tuple[str, ...] = ()) -> Flag:
    return Flag(name, "string", default, usage, shorthand, choices=choices)


def single(name: str, usage: str) -> Flag:
    """Return a text flag that a user might repeat in order to name several things."""
    flag = Flag(name, "string", "", usage)
    flag.is_single = True
    return flag


def needed(name: str, usage: str, kind: str = "string", shorthand: str = "") -> Flag:
    """Return a required flag."""
    flag = Flag(name, kind, "" if kind == "string" else 0, usage, shorthand)
    flag.required = True
    return flag


def number(name: str, usage: str, default: int = 0) -> Flag:
    return Flag(name, "int", default, usage)


def unsigned(name: str, default: int, usage: str) -> Flag:
    return Flag(name, "uint", default, usage)


def span(name: str, seconds: int, usage: str, *, with_days: bool = False) -> Flag:
    """Return a duration flag. Pass `with_days` if Go's program lacks the flag, so that it takes `7d`."""
    flag = Flag(name, "duration", seconds * SECOND_NS, usage)
    flag.with_days = with_days
    return flag
