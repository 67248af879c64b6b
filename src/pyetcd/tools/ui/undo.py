"""The actions of the view Undo, which plans and writes as `etcdctl revert` does.

The page's own rules come on top: the user types the prefix, and Kubernetes' objects stay read-only.
"""

from __future__ import annotations

import secrets
import shlex
from collections import Counter
from dataclasses import replace
from typing import Final

from pyetcd import explore
from pyetcd.tools.ui.cluster import latest
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.keys import NAMED_KEYS_MAX, phrase_for
from pyetcd.tools.ui.messages import Steps, paced
from pyetcd.tools.ui.values import difference

CHANGES_MAX: Final = 100_000  # a plan holds both values of each
PLANS_MAX: Final = 4
ROWS_MAX: Final = 100  # in one response


def moments(context: Context, *, prefix: bytes, separator: bytes, whole: bool = False) -> Steps:
    yield from paced(explore.moments(context.client, prefix, separator=separator, whole=whole))


def plan_undo(
    context: Context, *, prefix: bytes, revision: int, one_key: bool = False, only_archived: bool = False
) -> Steps:
    """Plan for the keys under `prefix`, or with `one_key` for only the key of that name.

    Only the last step has a result. Later actions refer to it by its plan ID.
    """
    if one_key and not prefix:
        raise explore.Refused("Name the key.")
    command = f"etcdctl revert {shlex.quote(explore.key_text(prefix))} --to-revision {revision}"
    latest(context)  # the members tell whether they keep an archive
    archived = context.archived if context.has_archive else None
    if only_archived and archived is None:
        raise explore.Refused("This session has no archive. Name one with etcdctl ui --from.")
    work = explore.prepare_revert(context.client, prefix, revision, archived, only_archived=only_archived)
    try:
        for step in paced(_of_one_key(prefix, work) if one_key else work):
            if len(step.result.changes) + len(step.result.expired) > CHANGES_MAX:
                flags = " with this session's archive flags" * step.result.from_archive
                raise explore.Refused(f"More than {CHANGES_MAX:,} keys differ. Use {command}{flags}")
            yield explore.Progress(step.done, step.total, None)
    except explore.RevisionGone:
        advice = "If the cluster has an archive, name it with etcdctl ui --from."
        raise explore.Refused(f"Revision {revision} has been compacted. {advice}") from None
    plan, name = step.result, secrets.token_hex(8)
    context.undos = dict([*context.undos.items(), (name, (prefix, plan))][-PLANS_MAX:])
    summary = {
        "plan": name,
        "from_revision": plan.revision,
        "from_archive": plan.from_archive,
        "counts": Counter(change.action for change in plan.changes),
        "expired": len(plan.expired),
        "read_only": sum(change.read_only for change in plan.changes + plan.expired),
        "phrase": phrase_for(prefix),
        "command": None if one_key else command,  # it takes only prefixes
        "first": {
            action: [each.key for each in plan.changes if each.action == action][:NAMED_KEYS_MAX]
            for action in ("create", "update", "delete")
        }
        | {"expired": [each.key for each in plan.expired[:NAMED_KEYS_MAX]]},
    }
    yield explore.Progress(step.total, step.total, summary)


def _of_one_key(key: bytes, work: explore.Work[explore.RevertPlan]) -> explore.Work[explore.RevertPlan]:
    """Narrow the plan for a prefix to the key of that name. It comes first, so any other ends the work."""
    for step in work:
        plan = step.result
        changes, expired = (
            [each for each in some if each.key == key] for some in (plan.changes, plan.expired)
        )
        yield replace(step, result=replace(plan, changes=changes, expired=expired))
        if (changes, expired) != (plan.changes, plan.expired):
            return


def undo_rows(context: Context, *, plan: str, start: int) -> object:
    """Describe the next changes. Those whose leases have ended come last."""
    _, found = _planned(context, plan)
    rows = (found.changes + found.expired)[start : start + ROWS_MAX]
    return [
        {"row": row, "key": each.key, "action": each.action, "expired": row >= len(found.changes)}
        | difference(each.old, each.new)
        for row, each in enumerate(rows, start)
    ]


def undo_diff(context: Context, *, plan: str, row: int) -> object:
    _, found = _planned(context, plan)
    for change in (found.changes + found.expired)[row : row + 1]:
        return explore.diff(change.old, change.new)
    raise explore.Refused(f"The plan has no row {row}.")


def undo(context: Context, *, plan: str, typed: str, restore_expired: bool = False) -> Steps:
    prefix, found = _planned(context, plan)
    if typed != phrase_for(prefix):
        raise explore.Refused(f"Type {phrase_for(prefix)} to confirm. Nothing was written.")
    if any(change.read_only for change in found.changes + found.expired):
        raise explore.Refused("Kubernetes' objects are read-only here. Nothing was written.")
    yield from explore.write_revert(context.client, explore.with_expired(found) if restore_expired else found)


def _planned(context: Context, plan: str) -> tuple[bytes, explore.RevertPlan]:
    if found := context.undos.get(plan):
        return found
    raise explore.Refused("This comparison is out of date. Compare again.")
