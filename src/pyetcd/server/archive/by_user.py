"""Finds the keys that one user has changed, what they were before, and who has changed them since."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from pyetcd.server.archive.catalog import Catalog
from pyetcd.server.archive.fetching import Advance
from pyetcd.server.archive.history import replay_changes
from pyetcd.server.archive.skimming import Changes
from pyetcd.server.archive.writes import Author
from pyetcd.store.mvcc.store import Store


@dataclass(slots=True)
class Touched:
    """A key's record `before` the user's first change, if any, and the last `other` author after it."""

    before: bytes | None
    other: Author | None = None

    def note_other(self, author: Author) -> None:
        """Note another author's change. If the user's own version expires, that is the user's doing."""
        if self.other or author.how not in ("lease_expiry", "lease_end"):
            self.other = author


class Traces(NamedTuple):
    """The keys that the user has `touched`, and the `mod_revisions` of all changed keys that still exist."""

    touched: dict[bytes, Touched]
    mod_revisions: dict[bytes, int]


def traces_of(user: str, catalog: Catalog, prefix: bytes, revisions: range, advance: Advance) -> Traces:
    """Replay the `revisions`. Raise ArchiveError unless the archive has all of them."""
    found = Traces({}, {})

    def note(store: Store, changes: Changes) -> None:
        revision = changes.moment.revision
        for key in (*changes.deleted, *changes.put):
            if changes.author.user != user:
                if key in found.touched:
                    found.touched[key].note_other(changes.author)
            elif key not in found.touched:
                found.touched[key] = Touched(store.record_at(key, revision - 1))
            if store.record_bytes(key):
                found.mod_revisions[key] = revision
            else:
                found.mod_revisions.pop(key, None)

    replay_changes(catalog, prefix, revisions, note, advance)
    return found
