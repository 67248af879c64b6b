"""`revert`: shows how a prefix differs from an earlier revision or time, and puts the old values back.

`explore/reverting.py` has the rules.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import partial

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import connected, keys_counted, prefix_argument, with_bar
from pyetcd.cli.etcdctl.extensions.planned_changes import show_changes, write_changes
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.explore import Change, RevertPlan, RevisionGone, Span, Written, key_text
from pyetcd.explore.cursor import Cursor


def revert(call: Invocation) -> None:
    prefix, revision = _arguments(call)
    settings = Settings(call)
    only_archived, by_user = bool(call.text("timeline")), bool(call.text("by-user"))
    left: dict[bytes, str] = {}
    if call.flags["to-time"].changed:
        from pyetcd.cli.etcdctl.extensions.archive_source import revision_at, time_flag

        revision, is_continued = revision_at(call, settings, time_flag(call, "to-time"))
        only_archived |= not is_continued
    with connected(call, settings=settings) as (client, printer):
        if by_user:
            from pyetcd.cli.etcdctl.extensions.revert_by_user import plan_by_user

            plan, left = plan_by_user(call, settings, client, prefix, revision)
        else:
            plan = _plan(
                call, settings, client, prefix=prefix, revision=revision, only_archived=only_archived
            )
        if call.on("restore-expired"):
            plan = explore.with_expired(plan)
        changes, expired = plan.changes, plan.expired
        if not (by_user or changes or expired or Cursor(client, prefix).total):
            raise Exit(ERROR, f'no key starts with "{key_text(prefix)}", now or then; nothing was reverted')
        if not isinstance(printer, JsonPrinter):
            _show(changes, expired, left, call.on("diff"))
        written = Written(0, [], 0) if call.on("dry-run") else _write(client, plan)
    if isinstance(printer, JsonPrinter):
        printer.show(
            {
                "from_revision": plan.revision,
                "to_revision": revision,
                "changes": [{"key": change.key, "action": change.action} for change in changes],
                "expired": [change.key for change in expired],
                **({"left": list(left)} if by_user else {}),
                "written": written.count,
                "conflicts": written.conflicts,
            }
        )
    elif not changes:
        emit("Nothing to revert.\n")
    elif call.on("dry-run"):
        emit(f"Dry run: {keys_counted(len(changes))} would change.\n")
    else:
        emit("".join(f"conflict {key_text(key)}\n" for key in written.conflicts))
        how_far = "that this user had changed" if by_user else f"to revision {revision}"
        emit(f"Reverted {keys_counted(written.count)} {how_far}. {_undo(plan.revision)}\n")
    if written.conflicts:
        skipped = keys_counted(len(written.conflicts))
        advice = "" if by_user else "; run it again to overwrite"
        raise Exit(ERROR, f"skipped {skipped} that changed during the revert{advice}")


def _arguments(call: Invocation) -> tuple[bytes, int]:
    if not call.args:
        raise Exit(BAD_ARGS, 'revert command needs a prefix ("" for all keys)')
    if call.flags["by-user"].changed and not call.text("by-user"):
        raise Exit(BAD_ARGS, "--by-user must not be empty")
    has_time = call.flags["to-time"].changed
    if has_time and call.flags["to-revision"].changed:
        raise Exit(BAD_ARGS, "give either --to-revision or --to-time, not both")
    if not has_time and call.number("to-revision") < 1:
        raise Exit(
            BAD_ARGS, "revert command needs --to-revision, with a revision of at least 1, or --to-time"
        )
    return prefix_argument(call), call.number("to-revision")


def _plan(
    call: Invocation, settings: Settings, client: Client, *, prefix: bytes, revision: int, only_archived: bool
) -> RevertPlan:
    """Plan the revert. Unless a flag names the archive, a future revision is taken for a typing error."""
    archived = partial(archived_keys, call, settings)
    prepare = partial(explore.prepare_revert, client, prefix, revision)
    if only_archived or call.text("from"):
        return explore.finish(with_bar(prepare(archived, only_archived=only_archived)))
    try:
        return explore.finish(with_bar(prepare()))
    except RevisionGone:
        print(f"Revision {revision} has been compacted; looking for it in the archive.", file=sys.stderr)
    return explore.finish(with_bar(prepare(archived, only_archived=True)))


def archived_keys(call: Invocation, settings: Settings, prefix: bytes, revision: int) -> Iterator[KeyValue]:
    """Read a prefix from the archive that the flags or the members name. Raises Exit."""
    from pyetcd.cli.etcdctl.extensions.archive_source import key_values, reading
    from pyetcd.cli.etcdutl.progress import advancing
    from pyetcd.server.archive.replay import read_range

    key, end = Span.of_prefix(prefix)
    with reading(call, settings, revision) as source, advancing("reading the archive") as advance:
        location, key_file, timeline, _ = source
        records = read_range(
            location, key, end, revision, key_file=key_file, timeline=timeline, advance=advance
        )
    return key_values(records)


def _show(changes: list[Change], expired: list[Change], left: dict[bytes, str], with_diff: bool) -> None:
    show_changes(changes, with_diff=with_diff)
    for change in expired:
        emit(f"skip   {key_text(change.key)} (its lease has ended; see --restore-expired)\n")
    for key, when in left.items():
        emit(f"leave  {key_text(key)}, changed {when}\n")
    flush()


def _write(client: Client, plan: RevertPlan) -> Written:
    return write_changes(explore.write_revert(client, plan), len(plan.changes), _undo(plan.revision))


def _undo(from_revision: int) -> str:
    return f"To undo this, revert to revision {from_revision}."
