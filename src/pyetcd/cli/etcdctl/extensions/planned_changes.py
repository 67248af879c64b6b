"""Shows and writes the changes that `import`, `revert` and `undo` have planned."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import keys_counted, with_bar
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import Printer, emit, flush
from pyetcd.cli.etcdctl.interrupts import Interrupts
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore import Change, Refused, RevertPlan, Work, Written, diff, key_text
from pyetcd.explore.undoing import revisions_text
from pyetcd.explore.values import key_word
from pyetcd.proto.decoding.json_text import Json


class Wording(NamedTuple):
    """A command's words. `done` is its last sentence, with a place for the number of keys."""

    name: str
    done: str
    after_conflicts: str = ""


def carry_out(
    call: Invocation,
    client: Client,
    printer: Printer,
    plan: RevertPlan,
    left: Mapping[bytes, str],
    wording: Wording,
    own_fields: Mapping[str, Json],
) -> None:
    """Show a plan and write it, as the flags of `revert` and `undo` ask. Raise Exit if a key was skipped.

    `left` has the reason for each key that stays because of a later change.
    """
    if call.on("restore-expired"):
        plan = explore.with_expired(plan)
    if call.on("restore-locks"):
        plan = explore.with_locks(plan)
    if not isinstance(printer, JsonPrinter):
        show_changes(plan.changes, with_diff=call.on("diff"))
        _show_left_out(plan, left)
    written = Written(0, [])
    if not call.on("dry-run"):
        written = write_changes(explore.write_revert(client, plan), len(plan.changes), offers_undo=True)
    if isinstance(printer, JsonPrinter):
        printer.show(
            {
                "from_revision": plan.revision,
                **own_fields,
                "changes": [{"key": change.key, "action": change.action} for change in plan.changes],
                "expired": [change.key for change in plan.expired],
                "locks": [change.key for change in plan.locks],
                "written": written.count,
                "written_revisions": written.revisions,
                "conflicts": written.conflicts,
            }
        )
    elif not plan.changes:
        emit(f"Nothing to {wording.name}.\n")
    elif call.on("dry-run"):
        emit(f"Dry run: {keys_counted(len(plan.changes))} would change.\n")
    else:
        emit("".join(f"conflict {key_text(key)}\n" for key in written.conflicts))
        emit(f"{wording.done.format(keys_counted(written.count))}{_undo_advice(written)}\n")
    if written.conflicts:
        skipped = keys_counted(len(written.conflicts))
        raise Exit(
            ERROR, f"skipped {skipped} that changed during the {wording.name}{wording.after_conflicts}"
        )


def _show_left_out(plan: RevertPlan, left: Mapping[bytes, str]) -> None:
    restorable = {change.key for change in plan.restorable_expired}
    for change in plan.expired:
        if change.key in restorable:
            emit(f"skip   {key_word(change.key)} (its lease has ended; see --restore-expired)\n")
        else:
            emit(f"skip   {key_word(change.key)} (only its lease differs, and the former one has ended)\n")
    restorable = {change.key for change in plan.restorable_locks}
    for change in plan.locks:
        advice = "; see --restore-locks" if change.key in restorable else ""
        emit(f"skip   {key_word(change.key)} (it is named after its lease, like a lock's key{advice})\n")
    for key, reason in left.items():
        emit(f"leave  {key_word(key)}, {reason}\n")
    flush()


def _undo_advice(written: Written) -> str:
    return (
        f" To take this back, run: etcdctl undo {revisions_text(written.revisions)}" if written.count else ""
    )


def show_changes(changes: list[Change], *, with_diff: bool) -> None:
    for change in changes:
        emit(f"{change.action} {key_text(change.key)}\n")
        if with_diff:
            emit("".join(f"    {line}\n" for line in diff(change.old, change.new)))
    flush()


def write_changes(work: Work[Written], total: int, *, offers_undo: bool = False) -> Written:
    """Run the writes. If they stop early, raise Exit with their count.

    A signal takes effect between two transactions, so that the count is exact.
    """
    interrupts = Interrupts()
    written = Written(0, [])
    try:
        for step in with_bar(work):
            written = step.result
            if interrupts.came and step.done < step.total:
                raise Refused("interrupted")
    except (EtcdError, Refused) as error:
        state = f"Stopped after {written.count} of {keys_counted(total)}"
        advice = _undo_advice(written) if offers_undo else ""
        raise Exit(ERROR, f"{error}\n{state}. Run it again to finish.{advice}") from None
    return written
