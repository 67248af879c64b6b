"""The actions of the views Keys, Key, History, Changes and Space."""

from __future__ import annotations

from contextlib import ExitStack
from itertools import islice
from typing import Final

from pyetcd import explore
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import PermissionDenied
from pyetcd.ui.context import Context
from pyetcd.ui.messages import Steps, paced
from pyetcd.ui.values import described, preview

IDLE_SECONDS: Final = 0.5  # an idle watch yields this often, so that it can be stopped
EVERYTHING: Final = "all keys"  # what the user types in place of the empty prefix


def list_keys(context: Context, *, prefix: bytes, separator: bytes, start: bytes) -> object:
    if not prefix and separator == b"/" and _all_start_with_a_slash(context.client):
        prefix = separator  # skips a level that has only this folder
    return explore.list_keys(context.client, prefix, separator=separator, start=start)


def _all_start_with_a_slash(client: Client) -> bool:
    before_and_after = (b"\0", b"/"), (b"0", b"\0")
    try:
        return not any(client.range(key, end=end, count_only=True).total for key, end in before_and_after)
    except PermissionDenied:
        return False


def count_keys(context: Context, *, prefix: bytes) -> object:
    """Count what `delete_prefix` would delete, and say what must be typed to confirm it."""
    count = explore.count_keys(context.client, prefix)
    return {"keys": count.keys, "revision": count.revision, "phrase": _phrase(prefix)}


def search(context: Context, *, text: str, prefix: bytes, start: bytes) -> Steps:
    yield from explore.search(context.client, text, prefix, start=start)


def get(context: Context, *, key: bytes, revision: int = 0, form: str | None = None) -> object:
    """`read_at` finds the same version again, even where its own revision has been compacted."""
    found = context.client.range(key, revision=revision)
    if found.first is None:
        return None
    return described(found.first, form) | {"read_at": revision or found.revision}


def history(context: Context, *, key: bytes, before: int, limit: int) -> Steps:
    for revision in islice(explore.history(context.client, key, before=before), limit):
        old, new = (None if kv is None else kv.value for kv in (revision.before, revision.kv))
        yield {
            "revision": revision.number,
            "change": revision.change,
            "cut": revision.cut,
            "size": None if new is None else len(new),
            "restorable": new is not None and not explore.is_kubernetes(key, new),
            "diff": explore.diff(old, new),
        }


def changes(context: Context, *, prefix: bytes) -> Steps:
    """Yield lists of events without end. The first list is empty, and says that the watches are set."""
    with ExitStack() as stack:
        watches = [
            stack.enter_context(context.client.watch(key, end=end or None))
            for key, end in explore.readable(context.client, prefix)
        ]
        yield []
        while True:
            events = [event for watch in watches for event in watch.batch(IDLE_SECONDS / len(watches))]
            yield [
                {
                    "change": "create" if event.kv.version == 1 else event.type,
                    "key": event.key,
                    "revision": event.revision,
                    "preview": preview(event.value),
                }
                for event in sorted(events, key=lambda event: event.revision)
            ]


def space(context: Context, *, prefix: bytes, separator: bytes) -> Steps:
    yield from paced(explore.space(context.client, prefix, separator=separator))


def save(
    context: Context,
    *,
    key: bytes,
    text: str,
    form: str,
    mod_revision: int,
    crlf: bool = False,
    ttl: int | None = None,
) -> int:
    value = explore.encode(text.replace("\n", "\r\n") if crlf else text, form)
    return explore.save(context.client, key, value, mod_revision=mod_revision, ttl=ttl)


def delete(context: Context, *, key: bytes, mod_revision: int) -> None:
    explore.delete(context.client, key, mod_revision=mod_revision)


def delete_prefix(context: Context, *, prefix: bytes, revision: int, typed: str) -> Steps:
    if typed != _phrase(prefix):
        raise explore.Refused(f"Type {_phrase(prefix)} to confirm. Nothing was deleted.")
    yield from explore.delete_prefix(context.client, prefix, revision=revision)


def _phrase(prefix: bytes) -> str:
    return explore.key_text(prefix) or EVERYTHING
