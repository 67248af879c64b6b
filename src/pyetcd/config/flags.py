"""Parses flags as Go's `flag` package does, and the `ETCD_*` variables, into `Settings`.

The forms are `-a`, `--a`, `--a=b` and `--a b`. A bare boolean is true and takes no separate value. The last
occurrence of a flag wins. Parsing stops at `--` or at the first argument that is not a flag. Each value is
parsed immediately, so the first mistake on the line is the one reported.

The flags that etcd lacks also take sizes with units and lists that add up. A refusal shows the right form.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import (
    GoRangeError,
    GoValueError,
    parse_bool,
    parse_duration_ns,
    parse_int,
    parse_uint,
)
from pyetcd.base.logs import quote
from pyetcd.config import quotas
from pyetcd.config.features import FeatureError, FeatureGates
from pyetcd.config.flag_table import BY_NAME, FLAGS, Flag, ValueKind
from pyetcd.config.origins import parse_origins
from pyetcd.config.sizes import parse_size
from pyetcd.net.passwords import without_passwords
from pyetcd.net.urls import Url, UrlError, parse_urls

Value = str | bool | int | float | tuple[str, ...] | tuple[Url, ...] | FeatureGates

SECRETS: Final = frozenset(("discovery-password", "discovery-user"))
# What stands before an @ in an address, and its options, among which a signature may have been pasted.
_PLACE_SECRETS: Final = r"(://)[^?]*(?=@)|(\?).*"
_FORMS: Final = {
    ValueKind.BOOL: "true or false",
    ValueKind.UINT: "a whole number without a unit, such as 50",
    ValueKind.UINT32: "a whole number below 4294967296 without a unit, such as 50",
    ValueKind.DURATION: "a duration in ms, s, m, h or d, such as 30s, 1h30m or 7d",
}

_log = logs.get("flags")


class FlagError(Exception):
    """A mistake on the command line: print it with the usage and exit with 2. The message is Go's."""


class HelpWanted(Exception):
    """-h or --help."""


class VariableError(Exception):
    """A mistake in an environment variable: log it and exit with 1."""


class UrlKeyError(Exception):
    """An invalid list of URLs in the configuration file: print it to stderr and exit with 1, like etcd."""


class VariableShadowed(Exception):
    """A variable and a flag set the same thing. etcd refuses to choose."""

    def __init__(self, variable: str) -> None:
        super().__init__(
            "conflicting environment variable is shadowed by corresponding command-line flag "
            "(either unset environment variable or disable flag))"
        )
        self.variable = variable


@dataclass(slots=True)
class Settings:
    """The parsed values by flag name, the names of the given flags, and the arguments after the flags.

    A given flag may have no entry in `values`: an empty list of URLs keeps the default.
    """

    values: dict[str, Value] = field(default_factory=dict)
    given: set[str] = field(default_factory=set)
    rest: list[str] = field(default_factory=list)

    def set(self, flag: Flag, text: str) -> None:
        """Parse and store a value. Raise GoValueError, UrlError or FeatureError if it is invalid."""
        value = read_value(flag, text, self.values.get(flag.name))
        self.given.add(flag.name)
        if value is not None:
            self.values[flag.name] = value


def parse_arguments(arguments: Sequence[str]) -> Settings:
    """Parse a command line without the program's name. Raise FlagError or HelpWanted."""
    settings = Settings()
    pending = list(arguments)
    while pending:
        argument = pending[0]
        if len(argument) < 2 or not argument.startswith("-"):
            break
        pending.pop(0)
        if argument == "--":
            break
        _take(argument, pending, settings)
    settings.rest = pending
    return settings


def _take(argument: str, pending: list[str], settings: Settings) -> None:
    body = argument[2:] if argument.startswith("--") else argument[1:]
    if body == "" or body[0] in "-=":
        raise FlagError(f"bad flag syntax: {argument}")
    name, equals, text = body.partition("=")
    flag = BY_NAME.get(name)
    if flag is None:
        if name in ("h", "help"):
            raise HelpWanted
        raise FlagError(f"flag provided but not defined: -{name}")
    if flag.is_bool:
        text = text if equals else "true"
    elif not equals:
        if not pending:
            raise FlagError(f"flag needs an argument: -{name}")
        text = pending.pop(0)
    try:
        settings.set(flag, text)
    except (GoValueError, UrlError, FeatureError) as error:
        if flag.kind is ValueKind.BOOL:
            raise FlagError(f"invalid boolean value {quote(text)} for -{name}: {error}") from None
        raise FlagError(f"invalid value {quote(without_passwords(text))} for flag -{name}: {error}") from None


def read_value(flag: Flag, text: str, before: Value | None) -> Value | None:
    """Parse a flag's text. `before` is its earlier value. Return None if etcd would keep that value."""
    return _read_ours(flag, text, before) if flag.is_ours else _read_as_go(flag, text, before)


def _read_ours(flag: Flag, text: str, before: Value | None) -> Value | None:
    if flag.kind is ValueKind.QUOTAS:
        return quotas.with_flag(list(map(str, before)) if isinstance(before, tuple) else [], text)
    if flag.kind is ValueKind.SIZE:
        with suppress(GoValueError):
            return parse_uint(text)  # like etcd's flags for bytes, which take 0x1000 and 1_000
        return parse_size(text)
    try:
        if flag.kind is ValueKind.DURATION:
            return parse_duration_ns(text, with_days=True) / 1e9
        return _read_as_go(flag, text, before)
    except GoValueError:
        raise GoValueError(f"not {_FORMS[flag.kind]}") from None


def _read_as_go(flag: Flag, text: str, before: Value | None) -> Value | None:
    kind = flag.kind
    if kind is ValueKind.STRING:
        return text
    if kind in (ValueKind.BOOL, ValueKind.INT, ValueKind.UINT, ValueKind.MILLISECONDS, ValueKind.DURATION):
        return _read_number(kind, text)
    if kind is ValueKind.UINT32:
        return parse_uint(text, 32)
    if kind is ValueKind.URLS:
        # As in etcd, an empty list is accepted and changes nothing.
        return parse_unique_urls(text) if text else None
    if kind is ValueKind.ORIGINS:
        return parse_origins(text)
    if kind is ValueKind.STRINGS:
        return tuple(text.split(","))
    if kind is ValueKind.UNIQUE:
        return tuple(sorted(set(text.split(","))))
    if kind is ValueKind.FEATURES:
        gates = before if isinstance(before, FeatureGates) else FeatureGates()
        return gates.with_text(text)
    return _read_choice(flag, text, before)


def parse_unique_urls(text: str) -> tuple[Url, ...]:
    """Parse comma-separated URLs, sort them and drop duplicates. Raise UrlError."""
    return tuple({url.text: url for url in parse_urls(text.split(","))}.values())


def _read_number(kind: ValueKind, text: str) -> bool | int | float:
    # Go's flag package replaces the parsers' messages with these two.
    try:
        if kind is ValueKind.BOOL:
            return parse_bool(text)
        if kind is ValueKind.INT:
            return parse_int(text)
        if kind is ValueKind.DURATION:
            return parse_duration_ns(text) / 1e9
        return parse_uint(text)
    except GoRangeError:
        raise GoValueError("value out of range") from None
    except GoValueError:
        raise GoValueError("parse error") from None


def _read_choice(flag: Flag, text: str, before: Value | None) -> Value | None:
    if flag.kind is ValueKind.CHOICE:
        if text not in flag.choices:
            raise GoValueError("invalid value")
        return text
    if flag.kind is ValueKind.CHOICES:
        chosen = before if isinstance(before, tuple) else ()
        for part in text.split(","):
            if part not in flag.choices:
                raise GoValueError(f"invalid value {quote(part)}")
        return tuple(sorted([*map(str, chosen), *text.split(",")]))
    assert flag.kind is ValueKind.IGNORED, flag
    return True


def logged_value(name: str, text: str) -> str:
    """Return a flag's value without its secrets. Those in a URL are refused, but after this is logged."""
    if name == "archive":
        return re.sub(_PLACE_SECRETS, r"\1\2***", text)
    return "***" if name in SECRETS else without_passwords(text)


def without_secrets(argv: Sequence[str]) -> list[str]:
    """Return a command line as a log or a page may show it."""
    shown: list[str] = []
    previous = ""  # the name of a flag whose value may be the next argument
    for argument in argv:
        flag, equals, value = argument.partition("=")
        name = flag.lstrip("-") if argument.startswith("-") else ""
        with_own_value = flag + equals + logged_value(name, value) if equals else argument
        shown.append(logged_value(previous, with_own_value))
        previous = "" if equals else name
    return shown


def add_environment(settings: Settings, environment: Mapping[str, str]) -> None:
    """Add the ETCD_ variables to `settings` and log unknown ones. Raise VariableError or VariableShadowed."""
    given = {BY_NAME[name].variable for name in settings.given}
    used: set[str] = set()
    failure: VariableError | None = None
    version = environment.get("ETCD_VERSION", "")
    if version:
        _log.warn("cannot set special environment variable", {"key": "ETCD_VERSION", "value": version})
    for flag in sorted(FLAGS, key=lambda flag: flag.name):
        text = environment.get(flag.variable, "")
        if flag.variable in given or text == "" or flag.name == "version":
            continue
        used.add(flag.variable)
        try:
            settings.set(flag, text)
        except (GoValueError, UrlError, FeatureError) as error:
            failure = VariableError(
                f"invalid value {quote(without_passwords(text))} for {flag.variable}: {error}"
            )
            continue
        _log.info(
            "recognized and used environment variable",
            {"variable-name": flag.variable, "variable-value": logged_value(flag.name, text)},
        )
    _look_at_the_rest(environment, given, used)
    if failure is not None:
        raise failure


def _look_at_the_rest(environment: Mapping[str, str], given: set[str], used: set[str]) -> None:
    for name in environment:
        if name in used or name == "ETCD_VERSION":
            continue
        if name in given:
            raise VariableShadowed(name)
        if name.startswith("ETCD_"):
            # Its value may be a password: under a misspelt name, or for the scripts of an image.
            _log.warn("unrecognized environment variable", {"environment-variable": name})
