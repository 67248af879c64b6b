"""Lists the changes of a few keys without a replay, which takes several times as long.

It follows only which of those keys exist, and their leases. That tells what a write did to them, provided
that its revision and its branch are known. Outcomes say both, except for a nested transaction. Where a write
to these keys leaves a doubt, it gives up, and `history` replays the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pyetcd.proto.plain_put import plain_put_of_entry, plain_update_of_entry
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest
from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.fetching import Segment
from pyetcd.server.archive.layout import Base
from pyetcd.server.archive.writes import Author, Write, covers, writes_after

KEYS_MAX: Final = 256  # each deletion of a range and each end of a lease looks at all of them


class Changes(NamedTuple):
    """The keys that one revision has put and deleted, between `earliest_ms` and the moment's time."""

    moment: Moment
    earliest_ms: int
    author: Author
    put: list[bytes]
    deleted: list[bytes]


def is_elsewhere(entry: bytes, prefix: bytes) -> bool:
    """Return True if it is quick to see that an entry changes no key under a prefix."""
    return prefix not in entry and bool(plain_put_of_entry(entry) or plain_update_of_entry(entry))


class Skim:
    """Begins at a base, in which `leases` has each key under `prefix`. It has listed all up to `reached`."""

    def __init__(self, base: Base, prefix: bytes, leases: dict[bytes, int]) -> None:
        self.reached = base.moment
        self._origin = base.origin
        self._prefix = prefix
        self._leases = leases

    def changes(self, segments: Iterable[Segment]) -> Iterator[Changes]:
        """Yield the changes until the segments end, or until only a replay can tell."""
        for segment, batches in segments:
            if segment.origin != self._origin or segment.start.entry > self.reached.entry:
                return
            for batch in batches:
                if batch.entry > self.reached.entry:
                    found = self._changes_in(batch)
                    if found is None:
                        return
                    yield from found
                    self.reached = batch.end

    def _changes_in(self, batch: AppliedEntries) -> list[Changes] | None:
        before, found = self.reached, []
        entries = batch.entries_after(before.entry)
        if batch.revision == before.revision or all(is_elsewhere(each, self._prefix) for each in entries):
            return []
        writes = writes_after(batch, before.entry)
        have_all_run = len(writes) == batch.revision - before.revision
        for revision, write in enumerate(writes, before.revision + 1):
            put, deleted = self._follow(write)
            if len(self._leases) > KEYS_MAX:
                return None
            if put or deleted:
                if write.has_alternatives or not have_all_run:
                    return None
                moment = batch.end._replace(revision=revision)
                found.append(Changes(moment, batch.earliest_ms, write.author, put, deleted))
        return found

    def _follow(self, write: Write) -> tuple[list[bytes], list[bytes]]:
        """Run all operations of a write, and return the keys that they put and delete."""
        leases = self._leases
        put, deleted = [], []
        for each in write.operations:
            if isinstance(each, PutRequest):
                if each.key.startswith(self._prefix):
                    put.append(each.key)
                    leases[each.key] = leases.get(each.key, 0) if each.ignore_lease else each.lease
                continue
            if isinstance(each, DeleteRangeRequest):
                gone = [
                    key
                    for key in (leases if each.range_end else {each.key} & leases.keys())
                    if covers(each, key)
                ]
            else:
                gone = [key for key, lease in leases.items() if lease == each.ID]
            for key in sorted(gone):
                deleted.append(key)
                del leases[key]
        return put, deleted
