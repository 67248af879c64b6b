"""`export` and `import`: move keys between a cluster and a file, with the formats and guards of the UI."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from contextlib import closing, redirect_stdout

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.exploring import (
    connected,
    keys_counted,
    separator_flag,
    warn_restricted,
    with_bar,
)
from pyetcd.cli.etcdctl.extensions.planned_changes import show_changes, write_changes
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit, emit_bytes
from pyetcd.cli.etcdctl.session import raw
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, INVALID_INPUT, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.snapshots import SnapshotFile
from pyetcd.explore import Change, Refused, Work, Written, key_text
from pyetcd.explore.changes import WRITE_BYTES
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.editing import refuse_kubernetes
from pyetcd.explore.importing import IMPORT_BYTES_MAX, IMPORT_KEYS_MAX, check_format, format_of_name
from pyetcd.logs.gotext import os_error

_DESCRIPTOR = re.compile(r"/dev/(stdout|stderr)|/(dev|proc/\w+)/fd/\d+")


def export_keys(call: Invocation) -> None:
    if len(call.args) > 2:
        raise Exit(BAD_ARGS, "export command accepts only a prefix and a file")
    prefix = raw(call.args[0]) if call.args else b""
    path = call.args[1] if len(call.args) == 2 else "-"
    format = _format_flag(call) or format_of_name(path)
    settings = _settings(call)
    if format is None:
        format = "yaml" if settings.format == "yaml" else "etcd"
    with connected(call, settings=settings) as (client, _):
        cursor = Cursor(client, prefix)
        if cursor.restricted:
            warn_restricted()
        if not cursor.total:
            raise Exit(ERROR, f'no key starts with "{key_text(prefix)}"; nothing was exported')
        work = explore.export(client, prefix, format)
        if call.on("dry-run"):
            count = _copy(with_bar(work), lambda piece: None)
            emit(f"Dry run: {keys_counted(count)} would be exported.\n")
        elif path == "-":
            _copy(work if sys.stdout.isatty() else with_bar(work), emit_bytes)
        else:
            count = _save(with_bar(work), path)
            print(f"Exported {keys_counted(count)} to {path}.", file=sys.stderr)


def _copy(export: Work[bytes], write: Callable[[bytes], object]) -> int:
    """Write the pieces of an export, and return the number of its keys."""
    count = size = 0
    with closing(export):
        for step in export:
            write(step.result)
            count = step.done
            size += len(step.result)
    if count > IMPORT_KEYS_MAX or size > IMPORT_BYTES_MAX:
        limits = f"{IMPORT_KEYS_MAX} keys and {IMPORT_BYTES_MAX >> 20} MiB"
        print(
            f"Warning: import reads at most {limits}. Export longer prefixes, or save a snapshot.",
            file=sys.stderr,
        )
    return count


def _save(export: Work[bytes], path: str) -> int:
    """Write an export to a path, and return the number of its keys. A failure leaves a file unchanged."""
    is_special = os.path.exists(path) and not os.path.isfile(path)
    try:
        # Never replace a pipe, a device, or a file to which the shell has redirected a descriptor.
        if is_special or _DESCRIPTOR.fullmatch(path):
            with open(path, "ab") as stream:
                return _copy(export, stream.write)
        with closing(SnapshotFile(os.path.realpath(path))) as target:
            count = _copy(export, target.file.write)
            target.commit()
    except OSError as error:
        raise Exit(ERROR, f"write {path}: {os_error(error)}") from None
    return count


def import_keys(call: Invocation) -> None:
    items = _read(call)
    settings = _settings(call)
    if settings.username and not settings.password and call.args in ([], ["-"]):
        raise Exit(BAD_ARGS, "standard input holds the keys, so give the password in ETCDCTL_PASSWORD")
    written = Written(0, [], 0)
    with connected(call, settings=settings) as (client, printer):
        changes = _plan(client, items)
        if not isinstance(printer, JsonPrinter):
            show_changes(changes, with_diff=call.on("diff"))
        if not call.on("dry-run"):
            # If the server refuses a value for its size, nothing has been written yet.
            largest_first = sorted(changes, key=_excess_bytes, reverse=True)
            written = write_changes(explore.write(client, largest_first), len(changes))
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


def _read(call: Invocation) -> dict[bytes, bytes]:
    """Return the keys and values of the file that the command names. Raises Exit."""
    if len(call.args) > 1 or (not call.args and os.isatty(0)):
        raise Exit(BAD_ARGS, "import command needs one file, or - for standard input")
    path = call.args[0] if call.args else "-"
    name = "standard input" if path == "-" else path
    format, prefix, separator = _format_flag(call), raw(call.text("prefix")), separator_flag(call)
    try:
        with open(os.dup(0) if path == "-" else path, "rb") as file:
            data = file.read(IMPORT_BYTES_MAX + 1)
        return explore.parse_import(data, name=path, format=format, prefix=prefix, separator=separator).items
    except OSError as error:
        raise Exit(ERROR, f"read {name}: {os_error(error)}") from None
    except Refused as error:
        raise Exit(INVALID_INPUT, f"{name}: {error}") from None


def _plan(client: Client, items: dict[bytes, bytes]) -> list[Change]:
    changes: list[Change] = []
    for step in with_bar(explore.compare(client, items)):
        changes += [change for change in step.result if change.action != "same"]
    for change in changes:
        refuse_kubernetes(change.key, change.old, change.new)
    return changes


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
