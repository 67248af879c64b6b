"""Reads and writes `KEY=value` lines, quoted as in `.env` files. Variables are never expanded.

python-dotenv would lose data: it drops backslashes in single quotes, and skips a line that it cannot read.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from pyetcd.explore.documents import Name, refusal
from pyetcd.explore.work import Refused

_BLANKS = re.compile(r"(?:[\s\ufeff]+|#.*)*+")
NAME = re.compile(r"(?:export[ \t]+)?([^\s=\"']++)[^\S\n]*=")
_VALUE = re.compile(
    r"""
    [ \t]*+ (?: '(?P<single>[^']*+)' | "(?P<double>(?:[^"\\]|\\[\s\S])*+)" ) [^\S\n]*+ (?:\#.*)? $
    | (?![ \t]*+["']) (?P<bare>.*)
    """,
    re.VERBOSE | re.MULTILINE,
)
_SAFE = re.compile(r"[\w./:@+,%-]+")  # means nothing to a shell
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$", "`": "`"}
_ESCAPES = str.maketrans({'"': '\\"', "\\": "\\\\"})  # all that every reader knows
# What a shell, python-dotenv and Compose do not all read alike. In single quotes, the last two know escapes.
# python-dotenv also expands ${NAME} and turns CR into LF in any quotes, and does not know \$ and \`.
# zsh also expands $=NAME, $~NAME, $^NAME and $+NAME.
_UNLIKE_IN_SINGLE_QUOTES = re.compile(r"'|\\\\|\\\Z|\$\{[^}]*\}|\r")
_UNLIKE_IN_DOUBLE_QUOTES = re.compile(r"\$[\w{(\[$@*#?!=~^+-]|`|\\\Z|\r")
_QUOTED_LINE = re.compile(rf'^(?:export )?{_SAFE.pattern}="(?:[^"\\]|\\.)*+"\n', re.MULTILINE)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_CONTROLS = {"n": "a newline", "r": "a carriage return", "t": "a tab"}
_JAVA_ESCAPE = re.compile(r"\\(?:[:=#!]|u[0-9a-fA-F]{4})")
_UNLIKE_JAVA = re.compile(r"""\\|^!|(?<=\s)#|(?<=[=:])\s*["']""")
_PROPERTY = re.compile(r"[^\s=:]*\s*(.?)")  # for Java, a name also ends at a colon or a blank
_USE_SINGLE_QUOTES = "to keep backslashes, put the value in single quotes"


def skip_comments(text: str, at: int = 0) -> int:
    """Return the position of the next character that is neither blank nor in a comment."""
    blanks = _BLANKS.match(text, at)
    return blanks.end() if blanks else at


def ends_lines_with_lf(text: str) -> bool:
    """Return whether every CR belongs to a quoted value, as in a former export, and so ends no line."""
    return "\r" not in _QUOTED_LINE.sub("", text)


def parse(text: str, warnings: list[str] | None = None) -> Iterator[tuple[str, str]]:
    """Yield names and values, and add to `warnings`. Lines must end with LF. Raises Refused."""
    doubts: dict[str, int] = {}  # each with its first line
    at = counted_to = 0
    number = 1
    while (at := skip_comments(text, at)) < len(text):
        number += text.count("\n", counted_to, at)
        counted_to = at
        name = NAME.match(text, at)
        value = _VALUE.match(text, name.end()) if name else None
        if not name or not value:
            problem = "has an unclosed quote, or text after the closing one" if name else "is not KEY=value"
            raise Refused(f"line {number} {problem}")
        key = Name.at(number, name[1])
        if value["double"] is not None:
            yield key, _unescaped(key, value["double"], doubts)
        elif value["single"] is not None:
            yield key, value["single"]
        else:
            yield key, _bare(key, value["bare"], doubts)
        at = value.end()
    if warnings is not None:
        warnings += (f"line {first}: {doubt}" for doubt, first in doubts.items())


def _unescaped(name: Name, text: str, doubts: dict[str, int]) -> str:
    """Read a value in double quotes. Refuse one in which only some backslashes escape, as a Windows path."""
    letters = dict.fromkeys(_ESCAPE.findall(text))
    if "\n" in letters:
        raise refusal(
            name, f"a backslash at the end of a line may or may not join lines; {_USE_SINGLE_QUOTES}"
        )
    unknown = [letter for letter in letters if letter not in _ESCAPED]
    for letter in letters:
        if unknown and letter in "nrt\\":
            raise refusal(name, f"\\{letter} is an escape, but \\{unknown[0]} is none; {_USE_SINGLE_QUOTES}")
        if letter in _CONTROLS:
            doubts.setdefault(f"\\{letter} is read as {_CONTROLS[letter]}; {_USE_SINGLE_QUOTES}", name.line)
    return _ESCAPE.sub(lambda match: _ESCAPED.get(match[1], match[0]), text)


def _bare(name: Name, text: str, doubts: dict[str, int]) -> str:
    value = re.split(r"[ \t]#", text)[0].strip()
    if escape := _JAVA_ESCAPE.search(value):
        raise refusal(name, f"{escape[0]} may be an escape of Java's properties; {_USE_SINGLE_QUOTES}")
    if "\\" in name + value:
        doubts.setdefault(
            "a backslash outside quotes is kept; it escapes nothing and joins no lines", name.line
        )
    return value


def check_properties(text: str) -> None:
    """Raise Refused if Java reads a line of a `.properties` file differently than `parse` does."""
    for number, content in enumerate(map(str.lstrip, text.split("\n")), 1):
        if content and not content.startswith("#") and (unlike := _unlike_java(content)):
            raise Refused(
                f"line {number}: {unlike} has another meaning in Java's properties than here; "
                "convert the file, or choose the format env or yaml"
            )


def check_names(text: str) -> None:
    """Raise Refused for a line such as `url:a?b=c` in a file that may be Java's properties.

    A name such as `Logging:Level` passes, because an export may have written it.
    """
    for name, _ in parse(text):
        if ":" in name and not _SAFE.fullmatch(name):
            raise refusal(name, "the name may end at its colon; convert the file, or choose the format env")


def _unlike_java(content: str) -> str:
    """Name the first thing in a line that Java reads differently, if there is one."""
    if found := _UNLIKE_JAVA.search(content):
        return found[0].strip()
    name = _PROPERTY.match(content)
    if name and name[1] not in ("=", ""):
        return "a colon after the name" if name[1] == ":" else "a blank after the name"
    value = content.partition("=")[2].lstrip()
    return "a blank after the value" if value != value.rstrip() else ""


def line(name: str, value: str) -> str:
    """Raise Refused unless a shell, python-dotenv and Compose would all read the line as this value."""
    if not _SAFE.fullmatch(name):
        raise Refused(f"the key {name!r} does not fit into a KEY=value line; choose another format")
    if _SAFE.fullmatch(value):
        return f"{name}={value}\n"
    if not _UNLIKE_IN_SINGLE_QUOTES.search(value):
        return f"{name}='{value}'\n"
    if _UNLIKE_IN_DOUBLE_QUOTES.search(value):
        raise Refused(f"python-dotenv or Compose would misread the value of {name}; choose another format")
    return f'{name}="{value.translate(_ESCAPES)}"\n'
