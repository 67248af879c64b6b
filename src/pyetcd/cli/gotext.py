"""The command-line programs' view of `logs.gotext`, which implements Go's text forms.

Here durations are in nanoseconds, as flags hold them, and the second argument of a parser is the base.
"""

from __future__ import annotations

from pyetcd.logs import gotext

INT64_MAX = gotext.INT64_MAX
INT64_MIN = gotext.INT64_MIN
UINT32_MAX = gotext.UINT32_MAX
UINT64_MAX = gotext.UINT64_MAX
GoValueError = gotext.GoValueError
json_string = gotext.json_string
parse_bool = gotext.parse_bool
parse_duration_ns = gotext.parse_duration_ns
quote = gotext.quote
quote_rune = gotext.quote_rune
unquote = gotext.unquote
zap_string = gotext.zap_string
bytes_size = gotext.decimal_size
duration = gotext.duration_ns


def parse_int(text: str, base: int = 0) -> int:
    return gotext.parse_int(text, base=base)


def parse_uint(text: str, base: int = 0) -> int:
    return gotext.parse_uint(text, base=base)


def parse_uint32(text: str) -> int:
    return gotext.parse_uint(text, bits=32)
