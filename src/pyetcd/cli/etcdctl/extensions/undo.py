"""`undo`: makes the inverse of exactly some revisions, and names the keys that have changed since.

`explore/undoing.py` has the rules.
"""

from __future__ import annotations

import sys
from functools import partial

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import connected, with_bar
from pyetcd.cli.etcdctl.extensions.planned_changes import Wording, carry_out
from pyetcd.cli.etcdctl.session import raw
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, Exit
from pyetcd.explore import Left, Refused
from pyetcd.explore.undoing import Follow, parse_revisions
from pyetcd.proto.decoding.json_text import Json


def undo(call: Invocation) -> None:
    try:
        revisions = parse_revisions(" ".join(call.args))
    except Refused as error:
        raise Exit(BAD_ARGS, str(error)) from None
    settings, prefix = Settings(call), raw(call.text("prefix"))
    with connected(call, settings=settings) as (client, printer):
        work = explore.plan_undo(client, revisions, prefix, partial(_archived, call, settings))
        plan = explore.finish(with_bar(work))
        if plan.restricted:
            print("Warning: this covers only the keys that you may read.", file=sys.stderr)
        reasons: dict[bytes, str] = {}
        records: list[Json] = []
        for (key, revision, value), author in zip(
            plan.left, _authors(call, settings, plan.left), strict=True
        ):
            what = f"{'deleted' if value is None else 'changed'} since in revision {revision}"
            reasons[key] = f"{what}, {author.pop('text')}" if author else what
            records.append({"key": key, "revision": revision, **author})
        wording = Wording("undo", "Undid the changes of {}.")
        carry_out(
            call, client, printer, plan, reasons, wording, {"revisions": sorted(revisions), "left": records}
        )


def _archived(call: Invocation, settings: Settings, prefix: bytes, revisions: range, follow: Follow) -> None:
    from pyetcd.cli.etcdctl.extensions.archived_keys import archived_changes

    if not call.text("from"):
        compacted = revisions.start - 1
        print(f"Revision {compacted} has been compacted; looking for it in the archive.", file=sys.stderr)
    archived_changes(call, settings, prefix, revisions, follow)


def _authors(call: Invocation, settings: Settings, left: list[Left]) -> list[dict[str, str]]:
    """Describe the latest change of each key, as `Lookups.of` does. Print why an author is missing."""
    if not left:
        return []
    from pyetcd.cli.etcdctl.extensions.authors import Lookups

    newest = max(each.revision for each in left)
    lookups = Lookups(call, settings, doubts_timeline=call.on("timeline"), awaited_revision=newest)
    in_order = sorted(left, key=lambda each: each.revision)  # so that each segment is read once
    found = {key: lookups.of(revision, key, value) for key, revision, value in in_order}
    if lookups.note:
        print(lookups.note, file=sys.stderr)
    return [found[each.key] for each in left]
