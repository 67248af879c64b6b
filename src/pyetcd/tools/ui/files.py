"""The actions that move files: snapshot, export and import.

Files pass through the browser in Base64. The process reads and writes no path that the page names.
"""

from __future__ import annotations

import base64
import secrets

from pyetcd import explore
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import Id, Steps, fields, file_part
from pyetcd.tools.ui.values import preview


def snapshot(context: Context, *, member: Id, serializable: bool = False) -> Steps:
    """Yield the parts of a backup. With `serializable` it needs no quorum, but may lack the latest writes."""
    maintenance = context.monitor.client_of(member).maintenance
    done, total = 0, maintenance.status().db_size
    for part in maintenance.snapshot(serializable=serializable):
        done += len(part)
        yield file_part(done, max(done, total), part)


def export(
    context: Context,
    *,
    prefix: bytes,
    format: str,
    strip_prefix: bool = False,
    skip_leased: bool = False,
    skip_binary: bool = False,
) -> Steps:
    """Yield the parts of the file. The last one is empty, and has the warnings."""
    report = explore.ExportReport()
    for step in explore.export(
        context.client,
        prefix,
        format,
        strip_prefix=strip_prefix,
        skip_leased=skip_leased,
        skip_binary=skip_binary,
        report=report,
    ):
        yield file_part(step.done, step.total, step.result)
    if not report.count:
        raise explore.Refused("No key has this prefix, so there is nothing to export.")
    if report.is_large and format == "etcd":
        report.warnings.append("the file is too large to import on this page; use `etcdctl import`")
    yield fields(file_part(step.done, step.total, b"")) | {"warnings": report.warnings}


def compare(
    context: Context,
    *,
    name: str,
    data: str,
    format: str | None,
    prefix: bytes,
    separator: bytes,
    strip_prefix: bytes = b"",
    skip_leased: bool = True,
) -> Steps:
    """Compare a file with the cluster. Later actions refer to the result by its plan ID and row numbers."""
    content = base64.b64decode(data, validate=True)
    imported = explore.parse_import(
        content,
        name=name,
        format=format,
        prefix=prefix,
        separator=separator,
        strip_prefix=strip_prefix,
        skip_leased=skip_leased,
    )
    plan = secrets.token_hex(8)
    changes: list[explore.Change] = []
    for step in explore.compare(context.client, imported.items):
        changes += step.result
        rows = [
            fields(change, "action", "read_only") | {"old": preview(change.old), "new": preview(change.new)}
            for change in step.result
        ]
        yield explore.Progress(
            step.done, step.total, {"plan": plan, "rows": rows, "warnings": imported.warnings}
        )
    context.compared = {plan: changes}


def compared_diff(context: Context, *, plan: str, row: int) -> object:
    (change,) = _chosen(context, plan, [row])
    return explore.diff(change.old, change.new, whole=True)


def write_compared(context: Context, *, plan: str, rows: list[int]) -> Steps:
    yield from explore.write(context.client, _chosen(context, plan, rows))


def _chosen(context: Context, plan: str, rows: list[int]) -> list[explore.Change]:
    try:
        changes = context.compared[plan]
        return [changes[row] for row in sorted(set(rows))]
    except LookupError:
        raise explore.Refused("This comparison is out of date. Compare the file again.") from None
