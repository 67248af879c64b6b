"""`revert`: shows how a prefix differs from an earlier revision or time, and puts the old values back.

`explore/reverting.py` has the rules.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import partial

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import connected, prefix_argument, with_bar
from pyetcd.cli.etcdctl.extensions.planned_changes import Wording, carry_out
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.explore import RevertPlan, RevisionGone, key_text
from pyetcd.explore.cursor import Cursor
from pyetcd.proto.decoding.json_text import Json


def revert(call: Invocation) -> None:
    prefix, revision = _arguments(call)
    settings = Settings(call)
    only_archived = bool(call.text("timeline"))
    if call.flags["to-time"].changed:
        from pyetcd.cli.etcdctl.extensions.archive_source import revision_at, time_flag

        revision, is_continued = revision_at(call, settings, time_flag(call, "to-time"))
        only_archived |= not is_continued
    with connected(call, settings=settings) as (client, printer):
        fields: dict[str, Json] = {"to_revision": revision}
        if call.text("by-user"):
            from pyetcd.cli.etcdctl.extensions.revert_by_user import plan_by_user

            plan, left = plan_by_user(call, settings, client, prefix, revision)
            wording = Wording("revert", "Reverted {} that this user had changed.")
            fields["left"] = list(left)
        else:
            plan = _plan(
                call, settings, client, prefix=prefix, revision=revision, only_archived=only_archived
            )
            if not (plan.changes or plan.expired or plan.locks):
                _refuse_unknown(client, prefix, one_key=call.on("one-key"))
            left = {}
            wording = Wording(
                "revert", f"Reverted {{}} to revision {revision}.", "; run it again to overwrite"
            )
        carry_out(call, client, printer, plan, left, wording, fields)


def _refuse_unknown(client: Client, prefix: bytes, *, one_key: bool) -> None:
    """Raise Exit if no key has this prefix or name, because it is probably mistyped."""
    if not (client.exists(prefix) if one_key else Cursor(client, prefix).total):
        missing = f'no key {"is named" if one_key else "starts with"} "{key_text(prefix)}"'
        raise Exit(ERROR, f"{missing}, now or then; nothing was reverted")


def _arguments(call: Invocation) -> tuple[bytes, int]:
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
    archived = partial(_archived, call, settings)
    prepare = partial(explore.prepare_revert, client, prefix, revision, one_key=call.on("one-key"))
    if only_archived or call.text("from"):
        return explore.finish(with_bar(prepare(archived, only_archived=only_archived)))
    try:
        return explore.finish(with_bar(prepare()))
    except RevisionGone:
        print(f"Revision {revision} has been compacted; looking for it in the archive.", file=sys.stderr)
    return explore.finish(with_bar(prepare(archived, only_archived=True)))


def _archived(call: Invocation, settings: Settings, prefix: bytes, revision: int) -> Iterator[KeyValue]:
    from pyetcd.cli.etcdctl.extensions.archived_keys import archived_keys  # its imports are slow

    return archived_keys(call, settings, prefix, revision)
