"""The description of a write that the store passes to watchers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from pyetcd.base.runtime.compiler_hints import mypyc_attr

UNKNOWN: Final = -1


@mypyc_attr(acyclic=True, free_list_len=1)
class Change:
    """One key put or deleted in main revision `revision`.

    `record` is the event's mvccpb.KeyValue: the stored record for a put, or key and mod_revision for a
    deletion. `previous` is the key's previous revision number. It is 0 if the key did not exist, and UNKNOWN
    if it has not been looked up. `Store.previous_record` reads that record.
    """

    __slots__ = ("deleted", "key", "previous", "record", "revision")

    def __init__(self, revision: int, deleted: bool, key: bytes, record: bytes, previous: int) -> None:
        self.revision = revision
        self.deleted = deleted
        self.key = key
        self.record = record
        self.previous = previous


class Span(NamedTuple):
    """Keys from `first` to `last`, both included."""

    first: bytes
    last: bytes


type OnChange = Callable[[int, Sequence[Change]], None]
"""Called with a main revision and its ordered changes when it becomes visible, in revision order."""

type OnBulk = Callable[[int, Sequence[Span]], None]
"""Replaces OnChange for a revision with too many changes to hold in memory.

It receives the main revision and the affected spans. `Store.events` returns the changes once they are
settled.
"""
