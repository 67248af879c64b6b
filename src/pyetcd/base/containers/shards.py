"""A dictionary split into many small ones.

An insertion into a full dictionary copies it into a larger one, which takes 0.2 s at three million entries.
With `SHARDS` dictionaries, a resize copies only one part and takes about 4 ms. `drop` frees the parts one at
a time.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from itertools import chain
from typing import TYPE_CHECKING, Final

from pyetcd.base.containers.untracked import untracked_dict

if TYPE_CHECKING:
    from mypy_extensions import i64


# Not a power of two, because a dictionary picks its slots from the lowest bits of the same hash.
SHARDS: Final = 61


def part_of(key: object) -> int:
    """The number of the part that holds `key`."""
    number: i64 = hash(key)  # as an `int`, every second hash would be divided as a long number
    return number % SHARDS


class Shards[Key, Value]:
    """An unordered subset of the `dict` interface.

    A key is stored in `parts[part_of(key)]`. A caller that needs several lookups can select the part
    once. The collector does not see the parts, so no value may refer back to this object.
    """

    __slots__ = ("parts",)

    def __init__(self) -> None:
        self.parts: list[dict[Key, Value]] = [untracked_dict({}) for _ in range(SHARDS)]

    def get(self, key: Key) -> Value | None:
        return self.parts[part_of(key)].get(key)

    def pop(self, key: Key) -> Value | None:
        """Remove a key and return its value, or None if it is absent."""
        return self.parts[part_of(key)].pop(key, None)

    def __getitem__(self, key: Key) -> Value:
        return self.parts[part_of(key)][key]

    def __setitem__(self, key: Key, value: Value) -> None:
        self.parts[part_of(key)][key] = value

    def __delitem__(self, key: Key) -> None:
        del self.parts[part_of(key)][key]

    def __contains__(self, key: Key) -> bool:
        return key in self.parts[part_of(key)]

    def items(self) -> Iterator[tuple[Key, Value]]:
        return chain.from_iterable([part.items() for part in self.parts])

    def values(self) -> Iterator[Value]:
        return chain.from_iterable([part.values() for part in self.parts])

    def __len__(self) -> int:
        return sum(map(len, self.parts))

    def __iter__(self) -> Iterator[Key]:
        return chain.from_iterable(self.parts)

    def drop(self) -> Generator[None]:
        """Remove all entries, one part per step."""
        for part in self.parts:
            if part:
                part.clear()
                yield
