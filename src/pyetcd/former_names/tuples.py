"""Lets a record that was released as a named tuple gain fields."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, ClassVar, Self


class FormerTuple(tuple[Any, ...]):
    """A base for a frozen dataclass with `eq=False`. Like `os.stat_result`, it unpacks only `_fields`."""

    _fields: ClassVar[tuple[str, ...]]

    def __new__(cls, *values: object, **named: object) -> Self:
        """Set the fields already here, because the pickle of a named tuple calls no `__init__`."""
        fields = {name: getattr(cls, name, None) for name in cls._fields}  # the defaults
        fields.update(zip(cls._fields, values, strict=False))
        fields.update(named)
        record = super().__new__(cls, [fields[name] for name in cls._fields])
        cls.__init__(record, *values, **named)
        return record

    def __getnewargs__(self) -> tuple[Any, ...]:
        return tuple(self)

    @classmethod
    def _make(cls, values: Iterable[object]) -> Self:
        return cls(*values)

    def __eq__(self, other: object) -> bool:
        if type(other) is type(self):
            return vars(self) == vars(other)
        return tuple(self) == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(tuple(self))

    def _asdict(self) -> dict[str, Any]:
        return dict(vars(self))

    def _replace(self, **changes: object) -> Self:
        return type(self)(**(vars(self) | changes))
