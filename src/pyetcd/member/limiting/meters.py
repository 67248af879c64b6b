"""Follows the use of one limit: a rate, or the live bytes under a prefix."""

from __future__ import annotations

import math
from typing import Final

from pyetcd.base.containers.shards import Shards, part_of
from pyetcd.base.gotext import quote
from pyetcd.proto import errors
from pyetcd.proto.errors import RATE_EXCEEDED, RESOURCE_EXHAUSTED, EtcdError
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.limits import Kind, Limit
from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.ranges import upper_end
from pyetcd.store.mvcc.store import Store

OF_USER: Final = "user, at most {} a second"
OF_CONNECTION: Final = "connection, at most {} a second"
OF_PREFIX: Final = "prefix, at most {} bytes a second"
RECORD_BYTES: Final = 64  # what the database needs for a put, beside its key and value


def rate_error(text: str, per_second: int) -> EtcdError:
    """Return the error for an exceeded rate. `text` is one of the `OF_` constants."""
    return EtcdError(RESOURCE_EXHAUSTED, RATE_EXCEEDED + text.format(per_second))


class Bucket:
    """A token bucket that holds one second's worth, and refills evenly.

    More than that passes when it is full, and leaves a debt. So no size is refused for ever, and the average
    still holds.
    """

    def __init__(self, per_second: int) -> None:
        self._per_second = float(per_second)
        self._left = self._per_second
        self._counted_at = -math.inf

    def has(self, amount: int, now: float) -> bool:
        """Refill the bucket, and return whether `amount` may be taken."""
        left = self._left + (now - self._counted_at) * self._per_second
        self._left = min(left, self._per_second)
        self._counted_at = now
        return self._left >= min(float(amount), self._per_second)

    def take(self, amount: int) -> None:
        """Take `amount` if `has` has just allowed it."""
        if self._left >= min(float(amount), self._per_second):
            self._left -= float(amount)


class Meter:
    """One limit in force. A request asks each of its meters first, and then takes from all or from none."""

    def __init__(self, limit: Limit, is_stored: bool) -> None:
        self.limit = limit
        self.is_stored = is_stored  # otherwise a flag sets it, and it binds root too
        self.subject = quote(limit.subject)[1:-1]  # as text
        self.exceeded = 0  # requests that were refused, or only counted

    def change(self, limit: Limit) -> None:
        self.limit = limit

    def refuses(self, cost: int, now: float) -> bool:
        """Return whether a request of this cost must be refused, and count it if it exceeds the limit."""
        if self.allows(cost, now):
            return False
        self.exceeded += 1
        return not self.limit.count_only

    def cost(self, key: bytes, size: int) -> int:
        """Return what a put costs whose key and value have `size` bytes."""
        return size + RECORD_BYTES

    def allows(self, cost: int, now: float) -> bool:
        raise NotImplementedError

    def error(self) -> EtcdError:
        raise NotImplementedError

    def use(self) -> float:
        """Return the present use, in the unit of the limit."""
        raise NotImplementedError


class Rate(Meter):
    """The written bytes of a prefix, or the requests of a user."""

    def __init__(self, limit: Limit, is_stored: bool) -> None:
        super().__init__(limit, is_stored)
        self.copying: set[bytes] = set()  # the keys of the puts with `ignore_value` that are under way
        self._bucket = Bucket(limit.maximum)
        self._taken = 0  # since the last sample
        self._per_second = 0.0

    def change(self, limit: Limit) -> None:
        self.limit = limit
        self._bucket = Bucket(limit.maximum)

    def allows(self, cost: int, now: float) -> bool:
        return self._bucket.has(cost, now)

    def take(self, cost: int) -> None:
        self._bucket.take(cost)
        self._taken += cost

    def error(self) -> EtcdError:
        return rate_error(OF_USER if self.limit.kind is Kind.REQUEST_RATE else OF_PREFIX, self.limit.maximum)

    def sample(self, seconds: float) -> None:
        """Let `use` be the average of the `seconds` since the last sample."""
        self._per_second = self._taken / seconds
        self._taken = 0

    def use(self) -> float:
        return self._per_second


class PrefixQuota(Meter):
    """The live keys and values under a prefix.

    It keeps the size of each key, so that neither a put nor a deletion needs the value that it replaces. A
    write that this member has admitted *claims* its growth until it has ended.
    """

    def __init__(self, limit: Limit, is_stored: bool) -> None:
        super().__init__(limit, is_stored)
        self.held_bytes = 0  # the sum of `_sizes`
        self._maximum = limit.maximum
        self._sizes: Shards[bytes, int] = Shards()
        self._claims: dict[bytes, int] = {}
        self._claimed_bytes = 0  # their sum

    def change(self, limit: Limit) -> None:
        self.limit = limit
        self._maximum = limit.maximum

    def cost(self, key: bytes, size: int) -> int:
        return max(size - self._sizes.parts[part_of(key)].get(key, 0), 0)

    def allows(self, cost: int, now: float) -> bool:
        return not self.forbids(cost)

    def forbids(self, growth: int) -> bool:
        return growth > 0 and self.held_bytes + self._claimed_bytes + growth > self._maximum

    def error(self) -> EtcdError:
        return errors.NO_SPACE()

    def use(self) -> float:
        return float(self.held_bytes)

    def claim(self, name: bytes, growth: int) -> None:
        """Claim room. Writes of the same `name` overwrite each other, so only the largest counts."""
        more = growth - self._claims.get(name, 0)
        if more > 0:
            self._claims[name] = growth
            self._claimed_bytes += more

    def release(self, name: bytes, growth: int) -> None:
        if self._claims.get(name, -1) == growth:
            del self._claims[name]
            self._claimed_bytes -= growth

    def note_size(self, key: bytes, size: int) -> None:
        """Note the present size of a key and its value, or 0 if it was deleted."""
        sizes = self._sizes.parts[part_of(key)]
        self.held_bytes += size - sizes.get(key, 0)
        if size:
            sizes[key] = size
        else:
            sizes.pop(key, 0)

    def measure(self, store: Store) -> Job[None]:
        """Note the size of each key. Writes between the slices do no harm, because no key counts twice."""
        start = self.limit.subject
        end = upper_end(prefix_end(start))
        while True:
            keys, records = yield from store.first_records(start, end)
            if not keys:
                return
            for at, key in enumerate(keys):
                self.note_size(key, key_and_value_bytes(records[at]))
            start = keys[-1] + b"\0"
            records.clear()  # a job that waits must not hold them
            yield

    def forget(self) -> Job[None]:
        """Forget all keys at once, and return the job that frees their memory."""
        sizes = self._sizes
        self._sizes = Shards()
        self.held_bytes = 0
        return sizes.drop()


def key_and_value_bytes(record: bytes) -> int:
    """Return the size of a record's key and value, or 0 for an empty one."""
    found = view(record)
    return found.key_end - found.key_start + found.value_end - found.value_start
