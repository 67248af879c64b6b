"""Recognises the slips in a prefix that a person has written for a limit or a permission.

Any bytes are a valid prefix, so a slip would give a limit that binds nobody, or a right to no key. Flags,
files and the web page all ask here. Each has its own way to write a prefix that really looks like a slip.
"""

from __future__ import annotations

import re
from typing import Final

_SLIPS: Final = (  # (pattern, what is wrong)
    (
        r"(?s)[\s;,|&]/|/[\s;,|&]|/[+:]/|\s[;,|&]|[;,|&]\s"  # a joint beside a slash or a blank
        r"|(?P<end>[/:._-])[\s;,|&+].*(?P=end)$"  # two prefixes that end alike
        r"|\{.*,.*\}|\(.*\|.*\)",  # alternatives, as in a shell or a pattern
        "looks like several prefixes: give each its own entry",
    ),
    (r"\*", "has a *, but prefixes are literal: /logs/ stands for all keys that begin with /logs/"),
    (r"^\^/|/\.\.\.$|\{\w+\.\.\w+\}", "looks like a pattern, but a prefix is plain text, such as /logs/"),
    (
        r"\$\{\w.*\}|\$\(\w+\)|\{\{.+\}\}"
        r"|(?!\$SYS\b)(?:(?<![^\W_])\$[A-Za-z_]|\$[A-Z_]{2})",  # but not MQTT's $SYS, or Java's Outer$Inner
        "has a variable that was not expanded",
    ),
    (r"^['\"\u2018\u201c\[]|['\"\u2019\u201d]$", "has a stray quote or bracket"),
)
_INVISIBLE: Final = r"[\x00-\x1f\x7f\xa0\u200b\ufeff]|^\s|\s$"


def slip_in(written: str) -> str:
    """Return what is wrong with a prefix or a key, as a sentence without its subject, or else ""."""
    if re.search(_INVISIBLE, written):
        return "has an invisible character"
    return next((slip for pattern, slip in _SLIPS if re.search(pattern, written)), "")


def escaped(key: bytes) -> str:
    r"""Return a key with `\xNN` for all but ASCII letters, digits and slashes. That text has no slip."""
    return re.sub(rb"[^A-Za-z0-9/]", lambda byte: b"\\x%02x" % byte[0][0], key).decode()
