"""Lets a record that was released as a named tuple gain fields."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar, Self


class FormerTuple:
    """A base for a frozen dataclass with `eq=False`. Like `os.stat_result`, it unpacks only `_fields`."""

    _fields: ClassVar[tuple[str, ...]]

    def __new__(cls, *values: object, **named: object) -> Self:
        """Set the fields already here, because the pickle of a named tuple calls no `__init__`."""
        record = super().__new__(cls)
        if values:
            cls.__init__(record, *values, **named)
        return record

    @classmethod
    def _make(cls, values: Iterable[object]) -> Self:
        return cls(*values)

    def __iter__(self) -> Iterator[Any]:
        return (getattr(self, name) for name in self._fields)

    def __len__(self) -> int:
        return len(self._fields)

    def __getitem__(self, index: int | slice) -> Any:
        return tuple(self)[index]

    def __eq__(self, other: object) -> bool:
        if type(other) is type(self):
            return vars(self) == vars(other)
        return tuple(self) == other

    def __hash__(self) -> int:
        return hash(tuple(self))

    def _asdict(self) -> dict[str, Any]:
        return dict(vars(self))

    def _replace(self, **changes: object) -> Self:
        return type(self)(**(vars(self) | changes))
