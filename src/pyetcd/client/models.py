"""Builds a dataclass or a pydantic model from the values of keys, and finds the values that it refuses.

pydantic is never imported: a class that has `model_validate` is taken for one of its models.
"""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from types import NoneType
from typing import Any, Literal, TypeAliasType, Union, cast, get_args, get_origin, get_type_hints
from uuid import UUID

Values = Mapping[str, bytes]  # by the name of the field
Convert = Callable[[Any], object]  # takes text, or what JSON gives; raises ValueError
_SWITCHES = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(
    ("false", "no", "off", "0"), False
)


class Refused(ValueError):
    """A model refuses its values. `reasons` has the fields that are to blame, if the model tells them."""

    def __init__(self, reasons: Mapping[str, str], cause: str = "") -> None:
        super().__init__(cause or "; ".join(f"{name}: {reason}" for name, reason in reasons.items()))
        self.reasons = reasons


class Model[T]:
    """The class of some settings. `fields` tells for each name whether it lacks a default."""

    def __init__(self, kind: type[T]) -> None:
        self._kind: Any = kind
        self.fields: dict[str, bool]
        if isinstance(kind, type) and hasattr(kind, "model_validate"):
            self.fields = {name: field.is_required() for name, field in cast(Any, kind).model_fields.items()}
            self._build = self._validate
        elif isinstance(kind, type) and dataclasses.is_dataclass(kind):
            self._converters = _converters_of(kind)
            self.fields = {
                field.name: field.default is field.default_factory  # both are MISSING
                for field in dataclasses.fields(kind)
                if field.init
            }
            self._build = self._construct
        else:
            raise TypeError(f"settings need a dataclass or a pydantic model, not {kind!r}")

    def build(self, values: Values) -> T:
        """Return an instance, or raise Refused."""
        if absent := [
            name for name, is_required in self.fields.items() if is_required and name not in values
        ]:
            raise Refused(dict.fromkeys(absent, "the key is missing, and its field has no default"))
        try:
            return cast(T, self._build(values))
        except Refused:
            raise
        except Exception as error:  # the class's own checks may raise anything
            raise Refused({}, str(error) or repr(error)) from error

    def settle(
        self, good: Values, wanted: Values, suspects: Collection[str]
    ) -> tuple[Values, dict[str, str]]:
        """Return `wanted` with the `good` values in place of the bad ones, and why those are bad.

        A check of the whole model names no field. Then blame one changed value, or the `suspects` and at most
        one more, or else all.
        """
        reasons: dict[str, str] = {}
        while refusal := self.refusal(values := _reverted(wanted, good, reasons)):
            changed = [name for name in self.fields if values.get(name) != good.get(name)]
            named = {name: reason for name, reason in refusal.reasons.items() if name in changed}
            known = [name for name in changed if name in suspects]
            singles = [[name] for name in sorted(changed, key=lambda name: name not in known)]
            guesses = [*singles, known, *[known + single for single in singles]]
            works = (names for names in guesses if not self.refusal(_reverted(values, good, names)))
            if not changed:  # a check has changed its mind about the good values
                raise refusal
            reasons |= named or dict.fromkeys(next(works, changed), str(refusal))
        return values, reasons

    def refusal(self, values: Values) -> Refused | None:
        """Return what `build` would raise."""
        try:
            self.build(values)
        except Refused as refusal:
            return refusal
        return None

    def _construct(self, values: Values) -> object:
        fields, reasons = {}, {}
        for name, value in values.items():
            try:
                fields[name] = _parse(self._converters[name], value)
            except (ValueError, RecursionError) as error:
                reasons[name] = str(error)
        if reasons:
            raise Refused(reasons)
        return self._kind(**fields)

    def _validate(self, values: Values) -> object:
        """Give pydantic each value as text. If it refuses one that looks like JSON, give it that parsed."""
        fields: dict[str, object] = {name: _text_or_bytes(value) for name, value in values.items()}
        while True:
            try:
                return self._kind.model_validate(fields, strict=False, by_alias=False, by_name=True)
            except ValueError as error:
                problems = cast(Any, error).errors()
            reasons = {each["loc"][0]: each["msg"] for each in problems if each["loc"]}
            parsed = {}
            for name in reasons:
                if isinstance(text := fields.get(name), str) and text.lstrip().startswith(("[", "{", "null")):
                    with suppress(ValueError):
                        parsed[name] = json.loads(text)
            if not parsed:
                raise Refused(reasons, "" if reasons else problems[0]["msg"])
            fields |= parsed


def _reverted(values: Values, good: Values, names: Collection[str]) -> Values:
    kept = {name: value for name, value in values.items() if name not in names}
    return kept | {name: good[name] for name in names if name in good}


def _text_or_bytes(value: bytes) -> str | bytes:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return value


def _parse(convert: Convert, value: bytes) -> object:
    """Convert a value as text, or else as JSON."""
    text = _text_or_bytes(value)
    try:
        return convert(text)
    except ValueError as error:
        try:
            parsed = json.loads(text)
        except ValueError:
            raise error from None
    return convert(parsed)


def _converters_of(kind: Any) -> dict[str, Convert]:
    hints = get_type_hints(kind)
    return {field.name: _converter(hints[field.name]) for field in dataclasses.fields(kind) if field.init}


def _converter(kind: Any) -> Convert:
    """Return the function for an annotation. Raise TypeError for one that is not supported."""
    origin, arguments = get_origin(kind) or kind, get_args(kind)
    if isinstance(kind, TypeAliasType):
        return _converter(kind.__value__)
    if kind is Any:
        return lambda data: data
    if origin is Union:
        return _first_of([_converter(each) for each in arguments])
    if origin is Literal:
        return _one_of({each: each for each in arguments})
    if isinstance(kind, type) and issubclass(kind, Enum):
        return _one_of({each.name: each for each in kind} | {each.value: each for each in kind})
    if origin in (list, set, frozenset) or (origin is tuple and arguments[1:] in ((), (...,))):
        item = _converter(arguments[0] if arguments else Any)
        return _from((list,), "a JSON array", lambda data: origin(map(item, data)))
    if origin is dict and arguments[:1] in ((), (str,)):
        value = _converter(arguments[1] if arguments else Any)
        return _from(
            (dict,), "a JSON object", lambda data: {name: value(each) for name, each in data.items()}
        )
    if dataclasses.is_dataclass(kind):
        fields = _converters_of(kind)
        return _from(
            (dict,),
            f"a JSON object with the fields of {origin.__name__}",
            lambda data: origin(
                **{name: fields[name](each) for name, each in data.items() if name in fields}
            ),
        )
    if kind not in _SIMPLE:
        raise TypeError(f"a dataclass of settings cannot have a field of type {kind!r}: use a pydantic model")
    return _SIMPLE[kind]


def _from(types: tuple[type, ...], expected: str, make: Convert = lambda data: data) -> Convert:
    """Return a function that passes data of these exact types to `make`. Its error shows no value."""

    def convert(data: object) -> object:
        if type(data) in types:
            with suppress(ValueError, TypeError, LookupError, ArithmeticError):
                return make(data)
        raise ValueError(f"expected {expected}")

    return convert


def _first_of(converters: list[Convert]) -> Convert:
    def convert(data: object) -> object:
        causes = []
        for each in converters:
            try:
                return each(data)
            except ValueError as error:
                causes.append(str(error).removeprefix("expected "))
        raise ValueError(f"expected {' or '.join(causes)}")

    return convert


def _one_of(choices: dict[object, object]) -> Convert:
    return _from(tuple(map(type, choices)), f"one of {', '.join(map(str, choices))}", choices.__getitem__)


def _finite(number: float) -> float:
    if not math.isfinite(number):
        raise ValueError(number)
    return float(number)


_SIMPLE: dict[object, Convert] = {
    str: _from((str,), "UTF-8 text"),
    bytes: _from((str, bytes), "bytes", lambda data: data.encode() if isinstance(data, str) else data),
    bool: _from((str, bool), "true or false", lambda data: _SWITCHES[str(data).strip().lower()]),
    int: _from((int,), "an integer"),
    float: _from((int, float), "a number", _finite),
    NoneType: _from((NoneType,), "null"),
    timedelta: _from((int, float), "a number of seconds", lambda data: timedelta(seconds=data)),
    **{kind: _from((str,), f"a {kind.__name__}", kind) for kind in (Decimal, Path, UUID)},
    **{kind: _from((str,), f"an ISO {kind.__name__}", kind.fromisoformat) for kind in (date, datetime, time)},
}
