"""`export` and `import`: move keys between a cluster and a file, with the formats and guards of the UI."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Generator, Mapping
from contextlib import closing, redirect_stdout
from typing import BinaryIO, NamedTuple

from pyetcd import explore
from pyetcd.base.gotext import os_error
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import (
    connected,
    keys_counted,
    separator_flag,
    with_bar,
)
from pyetcd.cli.etcdctl.extensions.planned_changes import show_changes, write_changes
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit, emit_bytes, flush
from pyetcd.cli.etcdctl.session import raw
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.etcdctl.targets import is_stream
from pyetcd.cli.exits import BAD_ARGS, ERROR, INVALID_INPUT, Exit
from pyetcd.cli.progress_bar import ProgressBar
from pyetcd.client.blocking.client import Client
from pyetcd.client.snapshots import SnapshotFile
from pyetcd.explore import Change, ExportReport, Refused, Work, Written, key_text
from pyetcd.explore.changes import WRITE_BYTES, write_checked
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.files.etcd_files import can_stream
from pyetcd.explore.files.importing import IMPORT_BYTES_MAX, check_format, format_of_name, stream_import
from pyetcd.explore.files.remarks import KEEP_ADVICE, STRIP_ADVICE
from pyetcd.explore.files.spool import Spool

_CHUNK_BYTES = 1 << 20
_FLAGS = {KEEP_ADVICE: ", with --skip-leased=false", STRIP_ADVICE: " with --strip-prefix"}


class _Planned(NamedTuple):
    """A change without its values. `excess_bytes` is by how much it exceeds a usual transaction."""

    key: bytes
    action: str
    mod_revision: int
    excess_bytes: int


def export_keys(call: Invocation) -> None:
    prefix = raw(call.args[0]) if call.args else b""
    path = call.args[1] if len(call.args) == 2 else "-"
    format = _format_flag(call) or format_of_name(path)
    settings = _settings(call)
    if format is None:
        format = "yaml" if settings.format == "yaml" else "etcd"
    with connected(call, settings=settings) as (client, _):
        cursor = Cursor(client, prefix)
        if not cursor.total and not cursor.restricted:
            raise Exit(ERROR, f'no key starts with "{key_text(prefix)}"; nothing was exported')
        report = ExportReport()
        work = explore.export(
            client,
            prefix,
            format,
            strip_prefix=call.on("strip-prefix"),
            skip_leased=call.on("skip-leased") if call.flags["skip-leased"].changed else None,
            report=report,
        )
        if call.on("dry-run"):
            explore.finish(with_bar(work))
            emit(f"Dry run: {keys_counted(report.count)} would be exported.\n")
        elif path == "-":
            _copy(work if sys.stdout.isatty() else with_bar(work), emit_bytes)
        else:
            _save(with_bar(work), path)
            print(f"Exported {keys_counted(report.count)} to {path}.", file=sys.stderr)
    _warn(report.warnings)


def _warn(warnings: list[str]) -> None:
    flush()
    for warning in warnings:
        flag = _FLAGS.get(warning.rpartition("; ")[2], "")
        print(f"Warning: {warning}{flag}.", file=sys.stderr)


def _copy(export: Work[bytes], write: Callable[[bytes], object]) -> None:
    with closing(export):
        for step in export:
            write(step.result)


def _save(export: Work[bytes], path: str) -> None:
    """Write an export to a path. A failure leaves a file unchanged."""
    if path.endswith("/") or os.path.isdir(path):  # it may be a second prefix
        raise Exit(ERROR, f"write {path}: is a directory")
    try:
        if is_stream(path):
            with open(path, "ab") as stream:
                _copy(export, stream.write)
        else:
            with closing(SnapshotFile(os.path.realpath(path))) as target:
                _copy(export, target.file.write)
                target.commit()
    except OSError as error:
        raise Exit(ERROR, f"write {path}: {os_error(error)}") from None


def import_keys(call: Invocation) -> None:
    with closing(Spool()) as spool:
        items, warnings = _read(call, spool)
        _import(call, items, warnings)


def _import(call: Invocation, items: Mapping[bytes, bytes], warnings: list[str]) -> None:
    settings = _settings(call)
    if settings.username and not settings.password and call.args in ([], ["-"]):
        raise Exit(BAD_ARGS, "standard input holds the keys, so give the password in ETCDCTL_PASSWORD")
    written = Written(0, [])
    with connected(call, settings=settings) as (client, printer):
        is_text = not isinstance(printer, JsonPrinter)
        changes = _plan(
            client, items, with_diff=is_text and call.on("diff"), allow_kubernetes=call.on("allow-kubernetes")
        )
        if is_text and not call.on("diff"):
            for change in changes:
                emit(f"{change.action} {key_text(change.key)}\n")
        _warn(warnings)  # after the list of changes, which may be long
        if not call.on("dry-run"):
            written = _write(client, items, changes)
    unchanged = len(items) - len(changes)
    if isinstance(printer, JsonPrinter):
        printer.show(
            {
                "changes": [{"key": change.key, "action": change.action} for change in changes],
                "unchanged": unchanged,
                "written": written.count,
                "conflicts": written.conflicts,
            }
        )
    elif call.on("dry-run"):
        emit(f"Dry run: {keys_counted(len(changes))} would change, {unchanged} unchanged.\n")
    else:
        emit("".join(f"conflict {key_text(key)}\n" for key in written.conflicts))
        emit(f"Imported {keys_counted(written.count)}, {unchanged} unchanged.\n")
    if written.conflicts:
        skipped = keys_counted(len(written.conflicts))
        raise Exit(ERROR, f"skipped {skipped} that changed during the import; run it again to overwrite")


def _read(call: Invocation, spool: Spool) -> tuple[Mapping[bytes, bytes], list[str]]:
    """Check the whole file that the command names, and return its items and warnings. Raises Exit."""
    if not call.args and os.isatty(0):
        raise Exit(BAD_ARGS, "import command needs one file, or - for standard input")
    path = call.args[0] if call.args else "-"
    name = "standard input" if path == "-" else path
    format, prefix, separator = _format_flag(call), raw(call.text("prefix")), separator_flag(call)
    strip_prefix, skip_leased = raw(call.text("strip-prefix")), call.on("skip-leased")
    try:
        with open(os.dup(0) if path == "-" else path, "rb") as file:
            data = file.read(_CHUNK_BYTES)
            if can_stream(data):
                with closing(_chunks(file)) as rest:
                    return spool, stream_import(
                        data, rest, spool, prefix=prefix, strip_prefix=strip_prefix, skip_leased=skip_leased
                    )
            if len(data) == _CHUNK_BYTES:  # a terminal reports its end only once
                data += file.read(IMPORT_BYTES_MAX)
        imported = explore.parse_import(
            data,
            name=path,
            format=format,
            prefix=prefix,
            separator=separator,
            strip_prefix=strip_prefix,
            skip_leased=skip_leased,
        )
        if skip_leased and call.flags["skip-leased"].changed and not imported.has_leases:
            raise Refused("this format does not tell which keys had a lease; leave out --skip-leased")
        return imported.items, imported.warnings
    except OSError as error:
        raise Exit(ERROR, f"read {name}: {os_error(error)}") from None
    except Refused as error:
        raise Exit(INVALID_INPUT, f"{name}: {error}") from None


def _chunks(file: BinaryIO) -> Generator[bytes]:
    """Yield the rest of a file, with a progress bar if it is known to be large."""
    chunks = iter(lambda: file.read(_CHUNK_BYTES), b"")
    size = os.fstat(file.fileno()).st_size
    if size <= IMPORT_BYTES_MAX:
        yield from chunks
        return
    with closing(ProgressBar(size, in_bytes=True, label="checking")) as bar:
        bar.advance(file.tell())
        for chunk in chunks:
            yield chunk
            bar.advance(len(chunk))


def _plan(
    client: Client, items: Mapping[bytes, bytes], *, with_diff: bool, allow_kubernetes: bool
) -> list[_Planned]:
    """Compare the items with the cluster. Diffs are shown on the way, because the old values are not kept."""
    work = explore.compare(client, items)
    planned = []
    with closing(work if with_diff and sys.stdout.isatty() else with_bar(work)) as steps:
        for step in steps:
            changes = [change for change in step.result if change.action != "same"]
            for change in changes:
                if not allow_kubernetes and change.read_only:
                    raise Refused(
                        f"{key_text(change.key)} is a Kubernetes object; use kubectl, or --allow-kubernetes"
                    )
                planned.append(
                    _Planned(change.key, change.action, change.mod_revision, _excess_bytes(change))
                )
            if with_diff:
                show_changes(changes, with_diff=True)
    return planned


def _write(client: Client, items: Mapping[bytes, bytes], planned: list[_Planned]) -> Written:
    # If the server refuses a value for its size, nothing has been written yet.
    largest_first = sorted(planned, key=lambda each: each.excess_bytes, reverse=True)
    changes = (Change(each.key, None, items[each.key], each.mod_revision) for each in largest_first)
    return write_changes(write_checked(client, changes, len(planned)), len(planned))


def _excess_bytes(change: Change) -> int:
    return max(0, len(change.key) + len(change.new or b"") - WRITE_BYTES)


def _settings(call: Invocation) -> Settings:
    """Read the settings. A password prompt goes to standard error, or it would become part of the data."""
    with redirect_stdout(sys.stderr):
        return Settings(call)


def _format_flag(call: Invocation) -> str | None:
    if not call.text("format"):
        return None
    try:
        check_format(call.text("format"))
    except Refused as error:
        raise Exit(BAD_ARGS, str(error)) from None
    return call.text("format")
