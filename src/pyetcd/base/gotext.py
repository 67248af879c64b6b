"""Formats and parses durations, numbers, booleans, sizes and quoted text as Go does.

etcd's flags, log fields, errors and metrics use Go's text forms, and users' scripts parse them: `1h0m0s`,
`strconv.ParseUint: parsing "x": invalid syntax`, `"a\\n"`. The server and the client programs share this
implementation.

Text may contain any bytes. Those that are not UTF-8 are represented as surrogates, as in `sys.argv`.
"""

from __future__ import annotations

INT64_MIN = -(1 << 63)
INT64_MAX = (1 << 63) - 1
UINT64_MAX = (1 << 64) - 1
UINT32_MAX = (1 << 32) - 1

_TRUE = frozenset(("1", "t", "T", "true", "TRUE", "True"))
_FALSE = frozenset(("0", "f", "F", "false", "FALSE", "False"))
_UNIT_NS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,
    "μs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
}
_UNIT_NS_WITH_DAYS = _UNIT_NS | {"d": 24 * _UNIT_NS["h"]}
_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_SIZE_UNITS = ("B", "kB", "MB", "GB", "TB", "PB", "EB")
_BASES = {"0x": 16, "0b": 2, "0o": 8}
_ESCAPES = {
    "\\": "\\\\",
    '"': '\\"',
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
}
_UNESCAPES = {escape[1]: rune for rune, escape in _ESCAPES.items()}
_JSON_ESCAPES = {
    '"': '\\"',
    "\\": "\\\\",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "<": "\\u003c",
    ">": "\\u003e",
    "&": "\\u0026",
    "\u2028": "\\u2028",
    "\u2029": "\\u2029",
}


class GoValueError(ValueError):
    """Text that Go's parser refuses; the message is Go's."""


class GoRangeError(GoValueError):
    """A well-formed number too large for its type."""


def duration(seconds: float) -> str:
    """Format seconds as a Go duration, rounded to nanoseconds: `1h0m0s`, `1.5s`, `250ms`, `10µs`, `0s`."""
    return duration_ns(round(seconds * 1e9))


def duration_ns(ns: int) -> str:
    """Format a whole number of nanoseconds as a Go duration, exactly."""
    if ns < 0:
        return "-" + duration_ns(-ns)
    if ns == 0:
        return "0s"
    for limit_ns, unit in ((1_000, "ns"), (1_000_000, "µs"), (1_000_000_000, "ms")):
        if ns < limit_ns:
            return _decimal(ns, limit_ns // 1_000) + unit
    minutes, rest = divmod(ns, _UNIT_NS["m"])
    text = _decimal(rest, _UNIT_NS["s"]) + "s"
    if minutes == 0:
        return text
    hours, minutes = divmod(minutes, 60)
    return f"{hours}h{minutes}m{text}" if hours else f"{minutes}m{text}"


def _decimal(value: int, unit: int) -> str:
    whole, fraction = divmod(value, unit)
    if fraction == 0:
        return str(whole)
    return f"{whole}.{fraction:0{len(str(unit)) - 1}d}".rstrip("0")


def parse_duration_ns(text: str, *, with_days: bool = False) -> int:
    """Parse `1h15m30.918s`, `-1.5h` or `0` as `time.ParseDuration` does. Raises GoValueError.

    `with_days` adds the unit `d`, which Go lacks.
    """
    units = _UNIT_NS_WITH_DAYS if with_days else _UNIT_NS
    wrong = GoValueError(f"time: invalid duration {quote(text)}")
    sign, rest = (-1, text[1:]) if text.startswith("-") else (1, text.removeprefix("+"))
    if rest == "0":
        return 0
    if rest == "":
        raise wrong
    total = 0
    while rest:
        whole, rest = _leading_digits(rest)
        fraction, rest = _leading_digits(rest[1:]) if rest.startswith(".") else ("", rest)
        if not whole and not fraction:
            raise wrong
        end = next((at for at, rune in enumerate(rest) if rune in ".0123456789"), len(rest))
        unit, rest = rest[:end], rest[end:]
        if not unit:
            raise GoValueError(f"time: missing unit in duration {quote(text)}")
        scale = units.get(unit)
        if scale is None:
            raise GoValueError(f"time: unknown unit {quote(unit)} in duration {quote(text)}")
        total += _magnitude(whole, 10) * scale
        if fraction:
            total += int(fraction[:18]) * scale // 10 ** len(fraction[:18])
        if total > INT64_MAX + (sign < 0):
            raise wrong
    return sign * total


def _leading_digits(text: str) -> tuple[str, str]:
    rest = text.lstrip("0123456789")
    return text[: len(text) - len(rest)], rest


def _magnitude(digits: str, base: int) -> int:
    # `int` refuses thousands of digits. The first 65 already exceed 64 bits in any base.
    return int(digits.lstrip("0")[:65] or "0", base)


def parse_bool(text: str) -> bool:
    """Parse as `strconv.ParseBool` does. Raises GoValueError."""
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise GoValueError(f"strconv.ParseBool: parsing {quote(text)}: invalid syntax")


def parse_int(text: str, bits: int = 64, *, base: int = 0) -> int:
    """Parse as `strconv.ParseInt` does. Base 0 allows prefixes and underscores. Raises GoValueError."""
    return _integer(text, base, "ParseInt", -(1 << (bits - 1)), (1 << (bits - 1)) - 1)


def parse_uint(text: str, bits: int = 64, *, base: int = 0) -> int:
    """Parse as `strconv.ParseUint` does. Raises GoValueError."""
    return _integer(text, base, "ParseUint", 0, (1 << bits) - 1)


def _integer(text: str, base: int, function: str, low: int, high: int) -> int:
    digits = text.lower()
    sign = 1
    if low < 0 and digits[:1] in ("+", "-"):
        sign = -1 if digits[0] == "-" else 1
        digits = digits[1:]
    if base == 0:
        base, digits = _base_of(digits)
    allowed = _DIGITS[:base]
    if not digits or any(digit not in allowed for digit in digits):
        raise GoValueError(f"strconv.{function}: parsing {quote(text)}: invalid syntax")
    value = sign * _magnitude(digits, base)
    if not low <= value <= high:
        raise GoRangeError(f"strconv.{function}: parsing {quote(text)}: value out of range")
    return value


def _base_of(digits: str) -> tuple[int, str]:
    """Return a literal's base and bare digits. The digits are empty if an underscore is misplaced."""
    base = _BASES.get(digits[:2], 10)
    if base != 10:
        digits = digits[2:].removeprefix("_")
    elif digits[:1] == "0" and len(digits) > 1:
        base, digits = 8, digits[1:].removeprefix("_")
    pieces = digits.split("_")
    return (base, "".join(pieces)) if all(pieces) else (base, "")


def quote(text: str | bytes) -> str:
    """Format as Go's `%q` does. Bytes that are not UTF-8 appear as `\\xff`."""
    if isinstance(text, bytes):
        text = text.decode("utf-8", "surrogateescape")
    if text.isprintable():
        return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return '"' + "".join(_ESCAPES.get(rune) or _rune(rune) for rune in text) + '"'


def _rune(rune: str) -> str:
    code = ord(rune)
    if rune.isprintable():
        return rune
    if 0xDC80 <= code < 0xDD00:  # the surrogate for a byte that was not UTF-8
        return f"\\x{code - 0xDC00:02x}"
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def quote_rune(rune: str) -> str:
    """Format a single rune as Go's `%q` does."""
    inner = {'"': '"', "'": "\\'"}.get(rune) or quote(rune)[1:-1]
    return f"'{inner}'"


def unquote(text: str) -> tuple[str, str]:
    """Parse the quoted Go string at the start of `text`. Return its value and the remaining text."""
    if text[:1] != '"':
        raise GoValueError("expected quoted string")
    out: list[str] = []
    at = 1
    while True:
        if at >= len(text) or text[at] == "\n":
            raise GoValueError("unexpected EOF")
        if text[at] == '"':
            # Bytes written as escapes may form runes together with their neighbours.
            data = "".join(out).encode("utf-8", "surrogateescape")
            return data.decode("utf-8", "surrogateescape"), text[at + 1 :]
        if text[at] != "\\":
            out.append(text[at])
            at += 1
            continue
        rune, at = _unescaped(text, at + 1)
        out.append(rune)


def _unescaped(text: str, at: int) -> tuple[str, int]:
    """Return the rune or byte of the escape whose letter is at `at`, and the position after it."""
    letter = text[at : at + 1]
    if letter in _UNESCAPES:
        return _UNESCAPES[letter], at + 1
    length, base = {"x": (2, 16), "u": (4, 16), "U": (8, 16)}.get(letter, (3, 8))
    start = at if base == 8 else at + 1
    digits = text[start : start + length].lower()
    if not letter or len(digits) < length or any(digit not in _DIGITS[:base] for digit in digits):
        raise GoValueError("invalid syntax")
    code = int(digits, base)
    if letter in "uU":
        if code > 0x10FFFF or 0xD800 <= code < 0xE000:
            raise GoValueError("invalid syntax")
        return chr(code), start + length
    if code > 0xFF:
        raise GoValueError("invalid syntax")
    return (chr(code) if code < 0x80 else chr(0xDC00 + code)), start + length


def json_string(text: str) -> str:
    """Encode a string as encoding/json does, which escapes HTML characters."""
    if text.isascii() and text.isidentifier():  # the fast path for field names
        return f'"{text}"'
    return '"' + "".join(map(_json_rune, text)) + '"'


def zap_string(text: str) -> str:
    """Encode a string as zap does: like encoding/json, but without escaping HTML characters."""
    return '"' + "".join(rune if rune in "<>&" else _json_rune(rune) for rune in text) + '"'


def _json_rune(rune: str) -> str:
    escape = _JSON_ESCAPES.get(rune)
    if escape is not None:
        return escape
    if rune < " ":
        return f"\\u{ord(rune):04x}"
    return "\\ufffd" if "\ud800" <= rune <= "\udfff" else rune


def os_error(error: OSError) -> str:
    """Return Go's text for a failed system call, such as `no such file or directory`."""
    return (error.strerror or str(error)).lower()


def decimal_size(size: int) -> str:
    """Format a byte count as etcd's logs and tables do: 512 B, 16 kB, 2.1 MB."""
    if size < 10:
        return f"{size} B"
    scaled, unit = float(size), 0
    while scaled >= 1000 and unit < len(_SIZE_UNITS) - 1:
        scaled /= 1000
        unit += 1
    scaled = int(scaled * 10 + 0.5) / 10
    return f"{scaled:.1f} {_SIZE_UNITS[unit]}" if scaled < 10 else f"{scaled:.0f} {_SIZE_UNITS[unit]}"
