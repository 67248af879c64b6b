"""Reads old keys and changes from the archive that the flags or the members name, for `revert` and `undo`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive_source import (
    catalogs_reaching,
    continued_timeline,
    key_values,
    reading,
)
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.etcdutl.progress import advancing
from pyetcd.client.results import KeyValue
from pyetcd.explore import Refused, Span
from pyetcd.explore.undoing import Follow
from pyetcd.server.archive.history import replay_changes
from pyetcd.server.archive.replay import read_range
from pyetcd.server.archive.skimming import Changes
from pyetcd.store.mvcc.store import Store


def archived_keys(call: Invocation, settings: Settings, prefix: bytes, revision: int) -> Iterator[KeyValue]:
    """Return the keys under a prefix as of a revision. Raises Exit."""
    key, end = Span.of_prefix(prefix)
    with reading(call, settings, revision) as source, advancing("reading the archive") as advance:
        location, key_file, timeline, _ = source
        records = read_range(
            location, key, end, revision, key_file=key_file, timeline=timeline, advance=advance
        )
    return key_values(records)


def archived_changes(
    call: Invocation, settings: Settings, prefix: bytes, revisions: range, follow: Follow
) -> None:
    """Report each change that the cluster's `revisions` have made under a prefix. Raises Exit and Refused."""

    def note(store: Store, changes: Changes) -> None:
        for key in (*changes.deleted, *changes.put):
            follow(changes.moment.revision, key, partial(_key_at, store, key))

    with reading(call, settings) as source, advancing("reading the archive") as advance:
        if continued_timeline(settings) not in ("", source.timeline):
            raise Refused(f"timeline {source.timeline} is not this cluster's history; nothing was undone")
        [catalog] = catalogs_reaching(source, settings, revision=revisions[-1])
        replay_changes(catalog, prefix, revisions, note, advance)


def _key_at(store: Store, key: bytes, revision: int) -> KeyValue | None:
    record = store.record_at(key, revision)
    return next(key_values([record])) if record else None
