"""Checks and converts the arguments of client calls."""

from datetime import timedelta
from math import ceil
from typing import Literal, Protocol, TypedDict

from pyetcd.proto.key_ranges import prefix_end

Data = str | bytes | bytearray | memoryview
Ttl = int | timedelta
SortBy = Literal["key", "version", "create_revision", "mod_revision", "value"]
INT64_END = 1 << 63
SECONDS_MAX = 1e9  # stands for infinity, which the system's timers reject


class HasLeaseId(Protocol):
    """A `Lease` or an `AsyncLease`."""

    @property
    def id(self) -> int: ...


class RangeOptions(TypedDict, total=False):
    """The options that `range` passes to `txn.get`. A limit or a bound of 0 means none."""

    limit: int
    revision: int
    sort_by: SortBy
    descending: bool
    serializable: bool
    keys_only: bool
    count_only: bool
    min_mod_revision: int
    max_mod_revision: int
    min_create_revision: int
    max_create_revision: int


class PageOptions(TypedDict, total=False):
    """The options that `list` and `scan` pass to `pages`."""

    start: Data | None
    end: Data | None
    page_size: int
    revision: int
    keys_only: bool
    serializable: bool
    timeout: float | None


def to_bytes(data: Data, name: str) -> bytes:
    """Encode text as UTF-8. Other types are refused, so that `None` or `1` is never stored by accident."""
    if isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"{name} must be str or bytes, not {type(data).__name__}")


def to_key(key: Data, name: str = "key") -> bytes:
    encoded = to_bytes(key, name)
    if not encoded:
        raise ValueError(f"{name} must not be empty")
    return encoded


def to_span(key: Data, prefix: bool, end: Data | None) -> tuple[bytes, bytes]:
    """Return etcd's `key` and `range_end` for one key, a prefix or the range `[key, end)`."""
    if not prefix and end is None:
        return to_key(key), b""
    if prefix and end is not None:
        raise ValueError("pass either prefix=True or end, not both")
    if not isinstance(prefix, bool):
        raise TypeError("prefix must be True or False: pass the prefix itself as the key")
    start = to_bytes(key, "key")
    return start or b"\0", prefix_end(start) if end is None else to_key(end, "end")


def to_integer(number: int, name: str, least: int = 0, end: int = INT64_END) -> int:
    if not isinstance(number, int) or isinstance(number, bool):
        raise TypeError(f"{name} must be an int, not {type(number).__name__}")
    if not least <= number < end:
        raise ValueError(f"{name} must be between {least} and {end - 1}, not {number}")
    return number


def to_ttl(ttl: Ttl, name: str = "ttl") -> int:
    """Return whole seconds, as etcd counts them. A timedelta is rounded up."""
    return to_integer(ceil(ttl.total_seconds()) if isinstance(ttl, timedelta) else ttl, name, 1)


def to_lease_id(lease: HasLeaseId | int | None) -> int:
    if lease is None:
        return 0
    if not isinstance(lease, int) and not hasattr(lease, "id"):
        raise TypeError(f"lease must be a lease or its ID, not {type(lease).__name__}")
    return to_integer(lease if isinstance(lease, int) else lease.id, "lease", -INT64_END)


def to_seconds(seconds: float, name: str = "timeout") -> float:
    if not isinstance(seconds, int | float) or isinstance(seconds, bool):  # as in `acquire(False)`
        raise TypeError(f"{name} must be a number of seconds, not {type(seconds).__name__}")
    if not seconds >= 0:  # also catches NaN
        raise ValueError(f"{name} must be 0 or more seconds, not {seconds}")
    return min(seconds, SECONDS_MAX)


def to_wait(timeout: float | None) -> float | None:
    """Check a timeout for which None means no limit."""
    return None if timeout is None else to_seconds(timeout)


def to_choice(choice: str, name: str, choices: tuple[str, ...]) -> int:
    """Return the position of `choice`, which is its number in the protocol's enum."""
    if choice not in choices:
        raise ValueError(f"{name} must be one of {', '.join(map(repr, choices))}, not {choice!r}")
    return choices.index(choice)
