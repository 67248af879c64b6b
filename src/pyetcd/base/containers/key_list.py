"""A sorted list of keys, stored in chunks. It orders the key index and the keys of large leases.

Each chunk is a list of at most `CHUNK_MAX` keys. Two parallel lists hold each chunk's last key and size. A
lookup takes two bisections. A count sums chunk sizes (6 us for a million keys). Each key costs one 8-byte
pointer.

Cutting out a range moves whole chunks (0.1 ms for 200,000 keys). sortedcontainers.SortedList would remove key
by key or rebuild everything (200 ms). An operation that touches many chunks either runs in slices (`parted`)
or spends a few microseconds per chunk (`merge`, `discard_many`).

Costs at a million keys: a random `add` 1 us, `count` 5-15 us, `slice` 1 us plus 10 ns per key.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import chain

from pyetcd._native import sorted_bytes
from pyetcd.base.containers.untracked import untracked

CHUNK_MAX = 2048
CHUNK_FILL = 1536  # size of chunks built in bulk: room to grow, little waste
CHUNK_MIN = 128  # below this a chunk joins its neighbour
FEW = 8  # fewer keys than this are added to a chunk, or removed from it, one by one
PARTED_CHUNKS = 16  # in one slice of `parted`: about 1 ms
JOINED_CHUNKS = 64
FREED_CHUNKS = 16  # per step: about 2 ms if their keys are freed too
RUN_KEYS = 4096  # dealt out in one step of `in_order`: about 2 ms
SAMPLED_KEYS = 256  # every n-th key is sampled to choose where the key space is cut
MERGED_SAMPLES = 24  # between two cuts: about 6,000 keys are sorted in one slice


class Block:
    """An immutable run of sorted keys that was cut out of a `KeyList`."""

    __slots__ = ("chunks", "lasts", "length", "offsets")

    def __init__(self, chunks: list[list[bytes]]) -> None:
        self.chunks = [untracked(chunk) for chunk in chunks]
        self.lasts = [chunk[-1] for chunk in chunks]
        self.offsets: list[int] = []
        length = 0
        for chunk in chunks:
            self.offsets.append(length)
            length += len(chunk)
        self.length = length

    def __len__(self) -> int:
        return self.length

    def _position(self, key: bytes) -> int:
        at = bisect_left(self.lasts, key)
        if at == len(self.lasts):
            return self.length
        return self.offsets[at] + bisect_left(self.chunks[at], key)

    def find(self, key: bytes) -> int:
        """The position of `key`, or -1."""
        at = bisect_left(self.lasts, key)
        if at == len(self.lasts):
            return -1
        chunk = self.chunks[at]
        inside = bisect_left(chunk, key)
        return self.offsets[at] + inside if chunk[inside] == key else -1

    def count(self, start: bytes, end: bytes | None) -> int:
        """Count the keys in [start, end). An `end` of None means no upper bound."""
        upper = self.length if end is None else self._position(end)
        return max(upper - self._position(start), 0)

    def slice(self, place: int, count: int) -> list[bytes]:
        """Return up to `count` keys, starting at position `place`."""
        at = bisect_right(self.offsets, place) - 1
        if place >= self.length or count <= 0:
            return []
        inside = place - self.offsets[at]
        keys = self.chunks[at][inside : inside + count]
        while len(keys) < count and at + 1 < len(self.chunks):
            at += 1
            keys += self.chunks[at][: count - len(keys)]
        return keys

    def drop(self) -> Generator[None]:
        """Return a job that releases the chunks in slices.

        Without it, dropping the last reference would free millions of keys in one step. The block stays
        readable for its other holders.
        """
        return _freed(self.chunks.copy())

    @property
    def first(self) -> bytes:
        return self.chunks[0][0]

    @property
    def last(self) -> bytes:
        return self.lasts[-1]


class KeyList:
    """Distinct keys in ascending order. `end` is exclusive everywhere, None means no upper bound."""

    __slots__ = ("_chunks", "_lasts", "_length", "_sizes")

    def __init__(self, sorted_keys: Sequence[bytes] = ()) -> None:
        self._chunks: list[list[bytes]] = []
        self._lasts: list[bytes] = []
        self._sizes: list[int] = []
        self._length = 0
        self.merge(sorted_keys)

    def __len__(self) -> int:
        return self._length

    def __contains__(self, key: object) -> bool:
        assert isinstance(key, bytes), "a list of keys is asked for keys"
        at = bisect_left(self._lasts, key)
        if at == len(self._lasts):
            return False
        chunk = self._chunks[at]
        return chunk[bisect_left(chunk, key)] == key

    def add(self, key: bytes) -> None:
        """Insert a key that is not there yet."""
        lasts = self._lasts
        at = bisect_left(lasts, key)
        if at < len(lasts):
            chunk = self._chunks[at]
            insort(chunk, key)
        elif at:
            at -= 1
            chunk = self._chunks[at]
            chunk.append(key)
            lasts[at] = key
        else:
            chunk = untracked([key])
            self._chunks.append(chunk)
            lasts.append(key)
            self._sizes.append(0)
        self._sizes[at] += 1
        self._length += 1
        if len(chunk) > CHUNK_MAX:
            self._split(at)

    def _split(self, at: int) -> None:
        chunk = self._chunks[at]
        # Keys that come in ascending order leave full chunks behind instead of half-full ones.
        middle = CHUNK_FILL if at == len(self._chunks) - 1 else len(chunk) // 2
        self._replace(at, at + 1, [chunk[:middle], chunk[middle:]])

    def _replace(self, low: int, high: int, chunks: list[list[bytes]]) -> None:
        self._chunks[low:high] = [untracked(chunk) for chunk in chunks]
        self._lasts[low:high] = [chunk[-1] for chunk in chunks]
        self._sizes[low:high] = [len(chunk) for chunk in chunks]

    def remove(self, key: bytes) -> None:
        """Remove a key that is in the list."""
        at = bisect_left(self._lasts, key)
        assert at < len(self._lasts), "only a key of the list is removed"
        chunk = self._chunks[at]
        inside = bisect_left(chunk, key)
        assert chunk[inside] == key, "only a key of the list is removed"
        del chunk[inside]
        self._length -= 1
        if len(chunk) < CHUNK_MIN:
            self._join(at)
        else:
            self._sizes[at] -= 1
            self._lasts[at] = chunk[-1]

    def _join(self, at: int) -> None:
        """Merge a small chunk with a neighbour. An empty chunk disappears."""
        low = max(at - 1, 0)
        high = min(low + 2, len(self._chunks))
        joined = list(chain.from_iterable(self._chunks[low:high]))
        self._replace(low, high, _chunked(joined))

    def count(self, start: bytes, end: bytes | None) -> int:
        """How many keys lie in [start, end)."""
        low = bisect_left(self._lasts, start)
        if low == len(self._lasts):
            return 0
        inside = bisect_left(self._chunks[low], start)
        if end is None:
            return sum(self._sizes[low:]) - inside
        high = bisect_left(self._lasts, end, low) if end > start else low
        upper = bisect_left(self._chunks[high], end) if high < len(self._lasts) else 0
        return max(sum(self._sizes[low:high]) + upper - inside, 0)

    def spread(self, count: int) -> list[bytes]:
        """Return about `count` keys, at equal distances."""
        step = max(self._length // count, 1)
        keys: list[bytes] = []
        at = 0
        for chunk in self._chunks:
            if at < len(chunk):
                keys += chunk[at::step]
            at = (at - len(chunk)) % step
        return keys

    def first_from(self, start: bytes) -> bytes | None:
        """The first key that is not before `start`."""
        at = bisect_left(self._lasts, start)
        if at == len(self._lasts):
            return None
        chunk = self._chunks[at]
        return chunk[bisect_left(chunk, start)]

    def slice(self, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        """The first `limit` keys of [start, end)."""
        at = bisect_left(self._lasts, start)
        if at == len(self._lasts):
            return []
        chunk = self._chunks[at]
        low = bisect_left(chunk, start)
        keys = chunk[low : low + limit]
        while len(keys) < limit:
            at += 1
            if at == len(self._chunks):
                break
            keys += self._chunks[at][: limit - len(keys)]
        if end is not None and keys and keys[-1] >= end:
            del keys[bisect_left(keys, end) :]
        return keys

    def slice_last(self, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        """The last `limit` keys of [start, end), in ascending order."""
        if not self._chunks:
            return []
        at = len(self._lasts) if end is None else bisect_left(self._lasts, end)
        parts: list[list[bytes]] = []
        missing = limit
        if end is not None and at < len(self._lasts):
            chunk = self._chunks[at]
            high = bisect_left(chunk, end)
            parts.append(chunk[max(high - missing, 0) : high])
            missing -= len(parts[0])
        while missing and at:
            at -= 1
            chunk = self._chunks[at]
            parts.append(chunk[max(len(chunk) - missing, 0) :])
            missing -= len(parts[-1])
            if chunk[0] < start:
                break
        keys = list(chain.from_iterable(reversed(parts)))
        if keys and keys[0] < start:
            del keys[: bisect_left(keys, start)]
        return keys

    def cut(self, start: bytes, end: bytes | None) -> Block:
        """Remove all keys in [start, end) in one step and return them."""
        low = bisect_left(self._lasts, start)
        if low == len(self._lasts) or (end is not None and end <= start):
            return Block([])
        inside = bisect_left(self._chunks[low], start)
        high = len(self._lasts) if end is None else bisect_left(self._lasts, end, low)
        upper = 0 if end is None or high == len(self._lasts) else bisect_left(self._chunks[high], end)
        stop = min(high + 1, len(self._lasts))
        if low == high:
            taken = [self._chunks[low][inside:upper]]
        else:
            taken = [self._chunks[low][inside:], *self._chunks[low + 1 : high]]
            if high < stop:
                taken.append(self._chunks[high][:upper])
        left = [self._chunks[low][:inside]]
        if high < stop:
            left.append(self._chunks[high][upper:])
        self._replace(low, stop, [chunk for chunk in left if chunk])
        block = Block([chunk for chunk in taken if chunk])
        self._length -= block.length
        return block

    def merge(self, keys: Sequence[bytes]) -> None:
        """Insert sorted keys, none of which is there yet."""
        done = 0
        while done < len(keys):
            at = bisect_left(self._lasts, keys[done])
            if at >= len(self._lasts) - 1:  # the last chunk is filled up before another one is begun
                at = max(len(self._lasts) - 1, 0)
                stop = len(keys)
            else:
                stop = bisect_left(keys, self._lasts[at], done)
            part = keys[done:stop]
            self._length += len(part)
            done = stop
            if len(part) < FEW and self._chunks:
                chunk = self._chunks[at]
                for key in part:
                    insort(chunk, key)
                self._sizes[at] = len(chunk)
                self._lasts[at] = chunk[-1]
                if len(chunk) > CHUNK_MAX:
                    self._split(at)
            else:
                merged = [*chain.from_iterable(self._chunks[at : at + 1]), *part]
                merged.sort()  # two runs: linear
                self._replace(at, at + 1, _chunked(merged))

    def discard_many(self, keys: Sequence[bytes]) -> None:
        """Remove sorted keys, all of which are in the list.

        This works chunk by chunk. A key costs from 30 ns (dense keys) to 700 ns (sparse keys).
        """
        done = 0
        while done < len(keys):
            at = bisect_left(self._lasts, keys[done])
            stop = bisect_right(keys, self._lasts[at], done)
            chunk = self._chunks[at]
            if stop - done < FEW:
                for key in keys[done:stop]:
                    del chunk[bisect_left(chunk, key)]
            else:
                gone = set(keys[done:stop])
                chunk[:] = [key for key in chunk if key not in gone]
            self._length -= stop - done
            done = stop
            if len(chunk) < CHUNK_MIN:
                self._join(at)
            else:
                self._sizes[at] = len(chunk)
                self._lasts[at] = chunk[-1]

    def parted(self, others: KeyList) -> Generator[None, None, tuple[Block, KeyList]]:
        """Partition the keys, in slices, into those that are also in `others` and the rest.

        Neither list is modified. This list must not change while the job runs.
        """
        chunks = self._chunks.copy()
        common: list[list[bytes]] = []
        at = touched = 0
        start = b""
        while keys := others.slice(start, None, CHUNK_MAX):
            start = keys[-1] + b"\0"
            done = 0
            while done < len(keys):
                at = bisect_left(self._lasts, keys[done], at)
                if at == len(chunks):
                    break
                stop = bisect_right(keys, self._lasts[at], done)
                taken, chunks[at] = _parted(chunks[at], keys[done:stop])
                if taken:
                    common.append(taken)
                done = stop
                touched += 1
                if touched % PARTED_CHUNKS == 0:
                    yield
        left = KeyList()
        for first in range(0, len(chunks), JOINED_CHUNKS):
            left._append(chunks[first : first + JOINED_CHUNKS])
            yield
        return Block(common), left

    def _append(self, chunks: list[list[bytes]]) -> None:
        """Append chunks, merging the small ones."""
        joined = self._chunks[-1:]
        low = len(self._chunks) - len(joined)
        for chunk in chunks:
            if joined and len(joined[-1]) + len(chunk) <= CHUNK_FILL:
                joined[-1] = joined[-1] + chunk
            elif chunk:
                joined.append(chunk)
        self._replace(low, len(self._chunks), joined)
        self._length += sum(map(len, chunks))

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._chunks)

    def drop(self) -> Generator[None]:
        """Empty the list and return a job that frees the keys in slices."""
        chunks = self._chunks
        self._chunks, self._lasts, self._sizes, self._length = [], [], [], 0
        return _freed(chunks)


def in_order(batches: Iterable[list[bytes]]) -> Generator[None, None, KeyList]:
    """Sort the keys of all batches in slices.

    Sorting three million keys at once takes 3 s. This job is a sample sort: it cuts the key space into
    parts of similar size, deals the keys out to them, and sorts one part at a time. The samples are evenly
    spaced, so a batch must not repeat a pattern. The parts of `Shards`, which a hash fills, do not.
    """
    runs: list[list[bytes]] = []
    samples: list[bytes] = []
    for batch in batches:
        samples += batch[SAMPLED_KEYS // 2 :: SAMPLED_KEYS]
        for first in range(0, len(batch), RUN_KEYS):
            runs.append(untracked(batch[first : first + RUN_KEYS]))
            yield
    cuts = sorted_bytes(samples)[MERGED_SAMPLES::MERGED_SAMPLES]
    parts: list[list[bytes]] = [untracked([]) for _ in range(len(cuts) + 1)]
    for run in runs:
        for key in run:
            parts[bisect_left(cuts, key)].append(key)
        run.clear()
        yield
    keys = KeyList()
    for part in parts:
        keys.merge(sorted_bytes(part))
        part.clear()
        yield
    return keys


def _freed(chunks: list[list[bytes]]) -> Generator[None]:
    while chunks:
        del chunks[-FREED_CHUNKS:]
        yield


def _chunked(keys: list[bytes]) -> list[list[bytes]]:
    if len(keys) <= CHUNK_MAX:
        return [keys] if keys else []
    return [keys[i : i + CHUNK_FILL] for i in range(0, len(keys), CHUNK_FILL)]


def _parted(chunk: list[bytes], keys: Sequence[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Split a chunk into the keys that are in `keys` and the rest, without modifying it."""
    if len(keys) >= FEW:
        gone = set(keys)
        taken = untracked([key for key in chunk if key in gone])
        return taken, untracked([key for key in chunk if key not in gone]) if taken else chunk
    taken = []
    left = chunk
    for key in keys:
        place = bisect_left(left, key)
        if place < len(left) and left[place] == key:
            if left is chunk:
                left = chunk.copy()
            taken.append(left.pop(place))
    return taken, left
