"""The actions of the views Keys and Space."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from typing import Final

from pyetcd import explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted, PermissionDenied
from pyetcd.client.results import KeyValue
from pyetcd.explore import past
from pyetcd.explore.replay import oldest_revision
from pyetcd.tools.ui.cluster import latest
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import Steps, fields, id_text, paced
from pyetcd.tools.ui.values import Source, described, preview

EVERYTHING: Final = "all keys"  # what the user types in place of the empty prefix
NAMED_KEYS_MAX: Final = 8  # of one kind of change, in a confirmation
_SCANNED_BYTES_MAX: Final = 4_000_000  # Go etcd takes no write while it scans its history


def list_keys(context: Context, *, prefix: bytes, separator: bytes, start: bytes) -> object:
    if not prefix and separator == b"/" and _all_start_with_a_slash(context.client):
        prefix = separator  # skips a level that has only this folder
    page = explore.list_keys(context.client, prefix, separator=separator, start=start)
    entries = [fields(entry) | {"preview": preview(page.starts.get(entry.key))} for entry in page.entries]
    return fields(page) | {"prefix": prefix, "entries": entries, "starts": None}


def _all_start_with_a_slash(client: Client) -> bool:
    before_and_after = (b"\0", b"/"), (b"0", b"\0")
    try:
        return not any(client.range(key, end=end, count_only=True).total for key, end in before_and_after)
    except PermissionDenied:
        return False


def count_keys(context: Context, *, prefix: bytes) -> object:
    """Describe what `delete_prefix` would delete, and say what must be typed to confirm it."""
    page = explore.list_keys(context.client, prefix, limit=NAMED_KEYS_MAX)
    return {
        "keys": page.total,
        "first": [entry.key for entry in page.entries],
        "restricted": page.restricted,
        "revision": page.revision,
        "phrase": phrase_for(prefix),
    }


def search(context: Context, *, text: str, prefix: bytes, start: bytes) -> Steps:
    yield from explore.search(context.client, text, prefix, start=start)


def get(context: Context, *, key: bytes, revision: int = 0) -> object:
    kv = context.client.get(key, revision=revision)
    return kv and described(kv)


def show(context: Context, *, source: Source, form: str) -> object:
    """Show a value that the page holds in another form. The cluster may have compacted it by now."""
    return explore.decode(source.value(), form)


def history(context: Context, *, key: bytes, before: int, limit: int, whole: bool = True) -> Steps:
    """Yield the key's versions. Unless `whole`, end with `needs_scan` where the rest could stall a member.

    `read_at` is the last revision known to have a version. A compaction may have passed its own.
    """
    versions = past.Past(context.client, key, may_scan=whole or _is_scan_harmless(context)).revisions(before)
    try:
        for revision in islice(versions, limit):
            old, new = (None if kv is None else kv.value for kv in (revision.before, revision.kv))
            yield {
                "revision": revision.number,
                "read_at": before - 1 if before else revision.number,
                "change": revision.change,
                "cut": revision.cut,
                "size": None if new is None else len(new),
                "restorable": new is not None and not explore.is_kubernetes(key, new),
                "diff": explore.diff(old, new),
                "leases": [id_text(kv.lease) for kv in (revision.before, revision.kv) if kv],
            }
            before = revision.number
    except past.NeedsScan:
        yield {"needs_scan": True}


def authors(context: Context, *, keys: list[bytes], revisions: list[int]) -> object:
    """Say who changed each key at its revision. The cluster must show that change to the page's user."""
    if context.lookups is None:
        raise explore.Refused("This session cannot read an archive.")
    client, lookups = context.client, context.lookups()

    def version(key: bytes, revision: int) -> KeyValue | None:
        """Read a key at a revision, or else at the oldest one. A compaction keeps each latest version."""
        with suppress(Compacted):
            return client.get(key, revision=revision)
        return client.get(
            key, revision=oldest_revision(client, key, client.range(key, count_only=True).revision)
        )

    def text(key: bytes, revision: int) -> str:
        with suppress(Compacted):
            kv = version(key, revision)
            if kv.mod_revision == revision if kv else client.get(key, revision=revision - 1):
                return lookups.of(revision, key, kv and kv.value).get("text", "")
        return ""

    texts = [text(*each) for each in zip(keys, revisions, strict=True)] if lookups.is_open else []
    return {"texts": texts, "note": lookups.note}


def _is_scan_harmless(context: Context) -> bool:
    observed = latest(context)
    sizes = [status.db_size_in_use for _, status in observed.responding]
    is_small = bool(sizes) and max(sizes) <= _SCANNED_BYTES_MAX
    return is_small or all(seen.is_pyetcd for seen in observed.voters)


def deleted_keys(context: Context, *, prefix: bytes, text: str = "", whole: bool = False) -> Steps:
    yield from paced(explore.deleted_keys(context.client, prefix, whole=whole, text=text))


def space(context: Context, *, prefix: bytes, separator: bytes, whole: bool = False) -> Steps:
    work = explore.space(context.client, prefix, separator=separator, history="all" if whole else "latest")
    yield from paced(work)


def delete(context: Context, *, key: bytes, mod_revision: int) -> None:
    explore.delete(context.client, key, mod_revision=mod_revision)


def delete_prefix(context: Context, *, prefix: bytes, revision: int, typed: str) -> Steps:
    if typed != phrase_for(prefix):
        raise explore.Refused(f"Type {phrase_for(prefix)} to confirm. Nothing was deleted.")
    yield from explore.delete_prefix(context.client, prefix, revision=revision)


def phrase_for(prefix: bytes) -> str:
    """Return what the user must type before the keys under a prefix are deleted or replaced."""
    return explore.key_text(prefix) or EVERYTHING
