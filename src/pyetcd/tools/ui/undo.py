"""The actions of the view Undo, which plans and writes as `etcdctl undo` and `etcdctl revert` do.

The page's own rules come on top: the user can untick keys, types the prefix before it goes back in time, and
cannot change Kubernetes' objects.
"""

from __future__ import annotations

import secrets
import shlex
from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from itertools import islice
from typing import Final

from pyetcd import explore
from pyetcd.explore.undoing import parse_revisions, revisions_text
from pyetcd.tools.ui.cluster import latest
from pyetcd.tools.ui.context import Context, Planned
from pyetcd.tools.ui.keys import NAMED_KEYS_MAX, phrase_for
from pyetcd.tools.ui.messages import Steps, fields, paced
from pyetcd.tools.ui.values import difference

CHANGES_MAX: Final = 100_000  # a plan holds both values of each
PLANS_MAX: Final = 4
ROWS_MAX: Final = 100  # in one response


def moments(context: Context, *, prefix: bytes, separator: bytes, whole: bool = False) -> Steps:
    lookups = context.lookups and cache(context.lookups)

    def deleter(revision: int, key: bytes) -> str | None:
        found = lookups().of(revision, key, None) if lookups else {}
        return f"{found['how']} {found.get('user', '')}" if "how" in found else None

    def rows(some: list[explore.Moment]) -> list[object]:
        return [
            fields(each, "first", "last") | {"revisions": revisions_text(each.revisions)} for each in some
        ]

    work = explore.moments(context.client, prefix, separator=separator, whole=whole, deleter=deleter)
    for step in paced(work):
        lists = {"latest": rows(step.result.latest), "large_deletions": rows(step.result.large_deletions)}
        yield explore.Progress(step.done, step.total, fields(step.result) | lists)


def plan_undo(context: Context, *, revisions: str, prefix: bytes = b"") -> Steps:
    """Plan to undo exactly what `revisions`, such as `12 15-20`, did under `prefix`."""
    chosen = parse_revisions(revisions)
    command = f"etcdctl undo {revisions_text(chosen)}" + f" --prefix {_argument(prefix)}" * bool(prefix)
    archived = context.archived_changes if _has_archive(context) else None
    yield from _planning(context, explore.plan_undo(context.client, chosen, prefix, archived), command, "")


def plan_revert(
    context: Context, *, prefix: bytes, revision: int, one_key: bool = False, only_archived: bool = False
) -> Steps:
    """Plan to put the keys under `prefix` back to a revision, or with `one_key` only the key of that name."""
    command = f"etcdctl revert {_argument(prefix)} --to-revision {revision}" + " --one-key" * one_key
    archived = context.archived if _has_archive(context) else None
    if only_archived and archived is None:
        raise explore.Refused("This session has no archive. Name one with etcdctl ui --from.")
    work = explore.prepare_revert(
        context.client, prefix, revision, archived, only_archived=only_archived, one_key=one_key
    )
    yield from _planning(context, work, command, phrase_for(prefix))


def _argument(prefix: bytes) -> str:
    return shlex.quote(explore.key_text(prefix))


def _has_archive(context: Context) -> bool:
    latest(context)  # the members tell whether they keep an archive
    return context.has_archive


def _planning(context: Context, work: explore.Work[explore.RevertPlan], command: str, phrase: str) -> Steps:
    """Make a plan. Only the last step has a result, by whose plan ID later actions refer to it."""
    try:
        for step in paced(work):
            if _row_count(step.result) > CHANGES_MAX:
                flags = " with this session's archive flags" * step.result.from_archive
                raise explore.Refused(f"More than {CHANGES_MAX:,} keys differ. Use {command}{flags}")
            yield explore.Progress(step.done, step.total, None)
    except explore.RevisionGone as error:
        advice = "If the cluster has an archive, name it with etcdctl ui --from."
        raise explore.Refused(f"{str(error).capitalize()}. {advice}") from None
    plan, name = step.result, secrets.token_hex(8)
    context.undos = dict([*context.undos.items(), (name, Planned(plan, phrase))][-PLANS_MAX:])
    summary = {
        "plan": name,
        "from_archive": plan.from_archive,
        "rows": _row_count(plan),
        "read_only": sum(change.read_only for change in plan.changes + plan.restorable_expired),
        "phrase": phrase,
        "command": command,
    }
    yield explore.Progress(step.total, step.total, summary | undo_choice(context, plan=name, unticked=[]))


def _row_count(plan: explore.RevertPlan) -> int:
    return len(plan.changes) + len(plan.expired) + len(plan.locks) + len(plan.left)


def undo_choice(context: Context, *, plan: str, unticked: list[int]) -> dict[str, object]:
    """Count the keys of each kind, and name the first of them. `unticked` are rows of changes."""
    found = _without(_planned(context, plan).plan, unticked)
    kinds = {
        action: [each.key for each in found.changes if each.action == action]
        for action in ("create", "update", "delete")
    } | {
        "expired": [each.key for each in found.expired],
        "restorable_expired": [each.key for each in found.restorable_expired],
        "locks": [each.key for each in found.locks],
        "restorable_locks": [each.key for each in found.restorable_locks],
        "left": [each.key for each in found.left],
    }
    return {
        "counts": {kind: len(keys) for kind, keys in kinds.items() if keys},
        "first": {kind: keys[:NAMED_KEYS_MAX] for kind, keys in kinds.items()},
    }


def _without(plan: explore.RevertPlan, rows: list[int]) -> explore.RevertPlan:
    dropped = set(rows)
    return replace(plan, changes=[each for row, each in enumerate(plan.changes) if row not in dropped])


def undo_rows(context: Context, *, plan: str, start: int) -> object:
    """Describe the next rows: the changes, and then what is left out.

    `revision` has written what a key has now, if that is known. `author` says who did, if an archive tells.
    """
    lookups = context.lookups() if context.lookups and context.has_archive else None

    def writer(revision: int, key: bytes, value: bytes | None) -> dict[str, object]:
        found = lookups.of(revision, key, value) if lookups and revision else {}
        return {"key": key, "revision": revision, "author": found.get("text", "")}

    rows: list[dict[str, object]] = []
    for row, (kind, each) in enumerate(
        islice(_rows(_planned(context, plan).plan), start, start + ROWS_MAX), start
    ):
        if isinstance(each, explore.Left):
            about = writer(each.revision, each.key, each.value) | {"is_deleted": each.value is None}
        else:
            about = writer(each.mod_revision, each.key, each.old) | difference(each.old, each.new)
        rows.append({"row": row, "kind": kind} | about)
    return rows


def _rows(plan: explore.RevertPlan) -> Iterator[tuple[str, explore.Change | explore.Left]]:
    yield from ((each.action, each) for each in plan.changes)
    yield from (("expired", each) for each in plan.expired)
    yield from (("locks", each) for each in plan.locks)
    yield from (("left", each) for each in plan.left)


def undo_diff(context: Context, *, plan: str, row: int) -> object:
    for _, change in islice(_rows(_planned(context, plan).plan), row, row + 1):
        if isinstance(change, explore.Change):
            return explore.diff(change.old, change.new, whole=True)
    raise explore.Refused(f"The plan has no change in row {row}.")


def undo(
    context: Context,
    *,
    plan: str,
    typed: str = "",
    unticked: list[int] | None = None,
    restore_expired: bool = False,
    restore_locks: bool = False,
) -> Steps:
    whole, phrase = _planned(context, plan)
    if typed != phrase:
        raise explore.Refused(f"Type {phrase} to confirm. Nothing was written.")
    found = _without(whole, unticked or [])
    found = explore.with_expired(found) if restore_expired else found
    found = explore.with_locks(found) if restore_locks else found
    if any(change.read_only for change in found.changes):
        raise explore.Refused("Kubernetes' objects are read-only here. Nothing was written.")
    for step in explore.write_revert(context.client, found):
        written = fields(step.result) | {"revisions": revisions_text(step.result.revisions)}
        yield explore.Progress(step.done, step.total, written)


def _planned(context: Context, plan: str) -> Planned:
    if found := context.undos.get(plan):
        return found
    raise explore.Refused("This comparison is out of date. Compare again.")
