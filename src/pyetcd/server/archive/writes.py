"""Reads who asked for an archived write and how, and finds the write that made a revision.

Go members and ours put the user into an entry's header, whether a token or a certificate named it. A
leader writes in root's name. Ours mark that since 0.8.0, so an unmarked end of a lease may be either's.

An entry does not say whether it made a revision: it may have failed, or found nothing to delete. Its outcome
does. Without outcomes, the number of revisions that a batch has made usually leaves one choice.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import chain
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError

from pyetcd.member.applying.outcomes import UNKNOWN, branches_of, has_new_revision, is_known
from pyetcd.member.applying.state import NoRequest, decode
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest
from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.catalog import Catalog
from pyetcd.server.archive.errors import Unusable
from pyetcd.store.auth.access import ROOT
from pyetcd.store.auth.caller import ANONYMOUS, LEADERS_OWN
from pyetcd.store.auth.entries import EntryCallers
from pyetcd.store.mvcc.ranges import upper_end

type Operation = PutRequest | DeleteRangeRequest | LeaseRevokeRequest

HOWS: Final = {  # for programs, and for people
    "put": "put",
    "delete": "deletion",
    "delete_range": "deletion of a range",
    "txn": "transaction",
    "lease_revoke": "revocation of a lease",
    "lease_expiry": "expiry of a lease",
    "lease_end": "expiry of a lease, or its revocation by root",
    "lock_abandoned": "removal of an abandoned lock key",
}
NOBODYS: Final = frozenset({"lease_expiry", "lease_end", "lock_abandoned"})  # these never have a user

_SUCCESS: Final = 0b11  # the branches of a transaction that has no nested one

_callers = EntryCallers()


class Author(NamedTuple):
    """Who made a change, or "" if its entry names nobody for certain. `how` is one of HOWS."""

    user: str
    how: str


class Write(NamedTuple):
    """An entry that may make a revision. If it does, all `operations` run, unless it `has_alternatives`."""

    author: Author
    operations: list[Operation]
    has_alternatives: bool = False


def write_in(entry: bytes, outcome: int = UNKNOWN) -> Write | None:
    """Return the write in an entry, or None if the entry cannot change a key."""
    try:
        request = decode(entry).request
    except DecodeError, EtcdError, NoRequest:
        return None
    if isinstance(request, PlainPut | PlainUpdate | PlainPuts):
        request = request.message()
    caller = _callers.of(entry)
    if isinstance(request, PutRequest):
        return Write(Author(caller.name, "put"), [request])
    if isinstance(request, DeleteRangeRequest):
        return Write(Author(caller.name, "delete_range" if request.range_end else "delete"), [request])
    is_leaders = caller.revision == LEADERS_OWN
    if isinstance(request, LeaseRevokeRequest):
        if is_leaders:
            return Write(Author("", "lease_expiry"), [request])
        is_clients = caller.name not in ("", ROOT) or caller.encoded == ANONYMOUS.encoded
        return Write(
            Author(caller.name, "lease_revoke") if is_clients else Author("", "lease_end"), [request]
        )
    if not isinstance(request, TxnRequest):
        return None
    branches = [request.success, request.failure]
    is_nested = any(each.HasField("request_txn") for branch in branches for each in branch)
    if not is_nested and (taken := branches_of(outcome)):
        branches = [request.success if taken == _SUCCESS else request.failure]
    writing = list(filter(None, map(_operations_in, branches)))
    if not writing:
        return None
    author = Author("", "lock_abandoned") if is_leaders else Author(caller.name, "txn")
    return Write(author, list(chain(*writing)), is_nested or len(writing) > 1)


def _operations_in(branch: Iterable[RequestOp]) -> list[Operation]:
    """Return the puts and deletions of a branch, with those of both branches of its nested transactions."""
    found: list[Operation] = []
    waiting = list(branch)
    for each in waiting:  # the list grows as nested transactions are found
        waiting += [*each.request_txn.success, *each.request_txn.failure]
        if (kind := each.WhichOneof("request")) in ("request_put", "request_delete_range"):
            found.append(getattr(each, kind))
    return found


def writes_after(batch: AppliedEntries, index: int) -> list[Write]:
    """Return a batch's writes after the entry `index`, but none that is known to have made no revision."""
    entries = zip(batch.entries_after(index), batch.outcomes_after(index), strict=True)
    writes = (
        write_in(data, outcome)
        for data, outcome in entries
        if has_new_revision(outcome) or not is_known(outcome)
    )
    return list(filter(None, writes))


def covers(deletion: DeleteRangeRequest, key: bytes) -> bool:
    if not deletion.range_end:
        return key == deletion.key
    end = upper_end(deletion.range_end)
    return deletion.key <= key and (end is None or key < end)


class Authors:
    """Looks up single changes that the cluster has told of. That reads a few segments, and no base."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._segment = lru_cache(1)(catalog.segment)
        self._writes = lru_cache(1)(writes_after)

    def of(self, revision: int, key: bytes, value: bytes | None) -> tuple[Author, AppliedEntries] | None:
        """Return who put this value or, for None, deleted the key, and the batch, which has the time.

        Return None if the archive lacks that change, or if writes of different authors could have made it.
        """
        try:
            for before, batch in self._batches_with(revision):
                writes = self._writes(batch, before.entry)
                first = revision - before.revision - 1
                last = len(writes) - 1 - (batch.revision - revision)
                authors = {
                    each.author for each in writes[first : max(last + 1, 0)] if _fits(each, key, value)
                }
                return (authors.pop(), batch) if len(authors) == 1 else None
        except Unusable:
            pass  # the catalog has noted it
        return None

    def _batches_with(self, revision: int) -> Iterator[tuple[Moment, AppliedEntries]]:
        """Yield each batch that has made a revision, with the moment before it."""
        catalog = self._catalog
        for run in catalog.runs():
            if run.start.revision < revision <= run.end.revision:
                at = bisect_left(
                    run.numbers, revision, key=lambda number: catalog.header(number).end.revision
                )
                segment, batches = self._segment(run.numbers[at])
                at = bisect_left(batches, revision, key=lambda batch: batch.revision)
                yield batches[at - 1].end if at else segment.start, batches[at]


def _fits(write: Write, key: bytes, value: bytes | None) -> bool:
    """Return whether a write can have put this value or, for None, deleted the key."""
    for each in write.operations:
        if isinstance(each, PutRequest):
            if value is not None and each.key == key and (each.ignore_value or each.value == value):
                return True
        elif value is None and (isinstance(each, LeaseRevokeRequest) or covers(each, key)):
            return True
    return False
