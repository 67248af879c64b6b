"""Slotted dataclasses that cost half as much to define, for classes that requests do not touch.

`dataclass` compiles the source of up to six methods for each class, at every start. That was a sixth of a
member's imports. Here all classes share one `__eq__`, `__hash__` and `__repr__`, which give the same results
but take a few microseconds. mypyc does not turn such a class into a native one, so hot classes keep
`dataclass`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, fields
from reprlib import recursive_repr
from typing import TYPE_CHECKING, TypeVar, dataclass_transform

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

T = TypeVar("T")


@dataclass_transform(field_specifiers=(field,))
def cold_dataclass(*, frozen: bool = False, kw_only: bool = False) -> Callable[[type[T]], type[T]]:
    """Like `dataclass(slots=True)`. Fields may set `compare` and `repr`, but not `hash`."""

    def decorate(cls: type[T]) -> type[T]:
        shared = {"__eq__": _equals, "__hash__": _hash if frozen else None, "__repr__": _text}
        for name, method in shared.items():
            assert name not in vars(cls), f"{cls.__name__} defines {name}, so it needs `dataclass`"
            setattr(cls, name, method)
        # Newer Pythons read the bytecode of each property's getter, and a compiled one has none.
        properties = {name: each for name, each in vars(cls).items() if isinstance(each, property)}
        for name in properties:
            delattr(cls, name)
        made = dataclass(eq=False, repr=False, frozen=frozen, kw_only=kw_only, slots=True)(cls)
        for name, each in properties.items():
            setattr(made, name, each)
        return made

    return decorate


def _compared(instance: DataclassInstance) -> tuple[object, ...]:
    return tuple([getattr(instance, each.name) for each in fields(instance) if each.compare])


def _equals(self: DataclassInstance, other: DataclassInstance) -> object:
    return _compared(self) == _compared(other) if type(other) is type(self) else NotImplemented


def _hash(self: DataclassInstance) -> int:
    return hash(_compared(self))


@recursive_repr()
def _text(self: DataclassInstance) -> str:
    shown = ", ".join(f"{each.name}={getattr(self, each.name)!r}" for each in fields(self) if each.repr)
    return f"{type(self).__qualname__}({shown})"
