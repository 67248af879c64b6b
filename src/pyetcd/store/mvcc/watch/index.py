"""An index that finds the watchers of a key.

Every written key is looked up here, so unrelated watchers must not slow a lookup down. Each kind of watch has
its own structure:

* Single keys are in a dict.
* Bounded ranges are in a treap ordered by `(start, end)`. Each node stores the greatest end in its subtree,
  so a lookup skips subtrees that end before the key or start after it. It costs O(log n + matches).
* Open ranges ("from this key on") are in a list ordered by start. The matches are a prefix of that list.

Items with equal ranges share a node. Treap priorities come from a fixed mixing function, so the tree has the
same shape in every run. With 10,000 disjoint ranges, a lookup takes 2.5 us and an insertion 25 us.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

FROM_KEY: Final = b""  # the end of an open range; an end of None means a single key

_U64: Final = (1 << 64) - 1


def _mix(n: int) -> int:
    """A number that looks random (the finalizer of splitmix64): the n-th treap priority."""
    n = (n * 0x9E3779B97F4A7C15) & _U64
    n = ((n ^ n >> 30) * 0xBF58476D1CE4E5B9) & _U64
    n = ((n ^ n >> 27) * 0x94D049BB133111EB) & _U64
    return n ^ n >> 31


class _Node[Item]:
    __slots__ = ("end", "items", "left", "max_end", "priority", "right", "start")

    def __init__(self, start: bytes, end: bytes, priority: int) -> None:
        self.start = start
        self.end = end
        self.max_end = end
        self.priority = priority
        self.items: list[Item] = []
        self.left: _Node[Item] | None = None
        self.right: _Node[Item] | None = None

    def measure(self) -> None:
        """Recompute `max_end` after a child has changed."""
        greatest = self.end
        if self.left is not None and self.left.max_end > greatest:
            greatest = self.left.max_end
        if self.right is not None and self.right.max_end > greatest:
            greatest = self.right.max_end
        self.max_end = greatest


class _Ranges[Item]:
    """The treap: ranges `[start, end)`, `end` not empty."""

    def __init__(self) -> None:
        self.root: _Node[Item] | None = None
        self._count = 0

    def add(self, start: bytes, end: bytes, item: Item) -> None:
        node = self._find(start, end)
        if node is None:
            self._count += 1
            node = _Node(start, end, _mix(self._count))
            self.root = _insert(self.root, node)
        node.items.append(item)

    def remove(self, start: bytes, end: bytes, item: Item) -> None:
        node = self._find(start, end)
        assert node is not None, "only what was added is removed"
        node.items.remove(item)
        if not node.items:
            self.root = _remove(self.root, start, end)

    def _find(self, start: bytes, end: bytes) -> _Node[Item] | None:
        node = self.root
        while node is not None:
            if start == node.start and end == node.end:
                return node
            node = node.left if (start, end) < (node.start, node.end) else node.right
        return None

    def collect(self, key: bytes, found: list[Item]) -> None:
        """Append the items of every range that contains `key`."""
        stack = [self.root]
        while stack:
            node = stack.pop()
            if node is None or node.max_end <= key:
                continue
            if node.start <= key:
                if key < node.end:
                    found += node.items
                stack.append(node.right)
            stack.append(node.left)


def _insert[Item](root: _Node[Item] | None, node: _Node[Item]) -> _Node[Item]:
    if root is None:
        return node
    if node.priority > root.priority:
        node.left, node.right = _split(root, node.start, node.end)
        node.measure()
        return node
    if (node.start, node.end) < (root.start, root.end):
        root.left = _insert(root.left, node)
    else:
        root.right = _insert(root.right, node)
    root.measure()
    return root


def _split[Item](
    root: _Node[Item] | None, start: bytes, end: bytes
) -> tuple[_Node[Item] | None, _Node[Item] | None]:
    """Split a tree into the nodes before `(start, end)` and the nodes after it."""
    if root is None:
        return None, None
    if (root.start, root.end) < (start, end):
        root.right, behind = _split(root.right, start, end)
        root.measure()
        return root, behind
    before, root.left = _split(root.left, start, end)
    root.measure()
    return before, root


def _remove[Item](root: _Node[Item] | None, start: bytes, end: bytes) -> _Node[Item] | None:
    assert root is not None, "the node is in the tree"
    if (root.start, root.end) == (start, end):
        return _merge(root.left, root.right)
    if (start, end) < (root.start, root.end):
        root.left = _remove(root.left, start, end)
    else:
        root.right = _remove(root.right, start, end)
    root.measure()
    return root


def _merge[Item](left: _Node[Item] | None, right: _Node[Item] | None) -> _Node[Item] | None:
    if left is None:
        return right
    if right is None:
        return left
    if left.priority > right.priority:
        left.right = _merge(left.right, right)
        left.measure()
        return left
    right.left = _merge(left, right.left)
    right.measure()
    return right


class WatchIndex[Item]:
    """Maps watched keys and ranges to items. Add an item at most once per key or range."""

    def __init__(self) -> None:
        self._keys: dict[bytes, list[Item]] = {}
        self._ranges: _Ranges[Item] = _Ranges()
        self._starts: list[bytes] = []  # of ranges without an end, ascending
        self._open: list[Item] = []  # their items, in the same order
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def add(self, key: bytes, end: bytes | None, item: Item) -> None:
        """Let `item` watch a key (`end` None), `[key, end)`, or everything from `key` on (`end` empty)."""
        self._size += 1
        if end is None:
            self._keys.setdefault(key, []).append(item)
        elif end:
            self._ranges.add(key, end, item)
        else:
            at = bisect_right(self._starts, key)
            self._starts.insert(at, key)
            self._open.insert(at, item)

    def remove(self, key: bytes, end: bytes | None, item: Item) -> None:
        """Undo an `add` with the same arguments."""
        self._size -= 1
        if end is None:
            items = self._keys[key]
            items.remove(item)
            if not items:
                del self._keys[key]
        elif end:
            self._ranges.remove(key, end, item)
        else:
            at = self._open.index(item, bisect_left(self._starts, key))
            del self._starts[at]
            del self._open[at]

    def match(self, key: bytes) -> list[Item]:
        """Return the items that watch `key`, in no particular order. Do not modify the list."""
        exact = self._keys.get(key)
        if self._ranges.root is None and not self._open:
            return exact if exact is not None else []
        found = exact.copy() if exact is not None else []
        self._ranges.collect(key, found)
        if self._open:
            found += self._open[: bisect_right(self._starts, key)]
        return found

    def __iter__(self) -> Iterator[Item]:
        for items in self._keys.values():
            yield from items
        stack = [self._ranges.root]
        while stack:
            node = stack.pop()
            if node is not None:
                yield from node.items
                stack += (node.left, node.right)
        yield from self._open
