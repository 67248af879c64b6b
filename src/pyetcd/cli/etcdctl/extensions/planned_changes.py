"""Shows and writes the changes that `import` and `revert` have planned."""

from __future__ import annotations

from pyetcd.cli.etcdctl.extensions.exploring import keys_counted, with_bar
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.interrupts import Interrupts
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.client.errors import EtcdError
from pyetcd.explore import Change, Refused, Work, Written, diff, key_text


def show_changes(changes: list[Change], *, with_diff: bool) -> None:
    for change in changes:
        emit(f"{change.action} {key_text(change.key)}\n")
        if with_diff:
            emit("".join(f"    {line}\n" for line in diff(change.old, change.new)))
    flush()


def write_changes(work: Work[Written], total: int, advice: str = "") -> Written:
    """Run the writes. If they stop early, raise Exit with their count and the `advice`.

    A signal takes effect between two transactions, so that the count is exact.
    """
    interrupts = Interrupts()
    written = Written(0, [], 0)
    try:
        for step in with_bar(work):
            written = step.result
            if interrupts.came and step.done < step.total:
                raise Refused("interrupted")
    except (EtcdError, Refused) as error:
        state = f"Stopped after {written.count} of {keys_counted(total)}"
        raise Exit(ERROR, f"{error}\n{state}. Run it again to finish. {advice}".rstrip()) from None
    return written
