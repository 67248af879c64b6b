"""`get --history`: prints the revisions of a key, newest first, as far back as the server keeps them."""

from __future__ import annotations

import sys
from collections.abc import Callable

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.authors import UNDO_HINT, Lookups
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import Printer, emit, flush
from pyetcd.cli.etcdctl.formats.simple import SimplePrinter, lease_id
from pyetcd.cli.etcdctl.session import Session, typed_client
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.client.errors import EtcdError
from pyetcd.client.results import KeyValue
from pyetcd.explore.past import Past, Revision
from pyetcd.proto.decoding import differences
from pyetcd.proto.decoding.json_text import Json, as_object
from pyetcd.proto.lite import Message

GOES_WITH = frozenset({"history", "decode", "consistency", "from", "archive-key-file", "timeline"})
_CHANGES = {"create": "created", "put": "put", "delete": "deleted"}


def show(call: Invocation, session: Session, request: Message) -> None:
    """Print the history of the key given to `get`. Raises Exit."""
    if len(call.args) != 1:
        raise Exit(BAD_ARGS, "`--history` is for one key")
    others = {flag.name for flag in call.command.flags if flag.changed} - GOES_WITH
    if others:
        raise Exit(BAD_ARGS, f"`--history` and `--{min(others)}` cannot be set at the same time, choose one")
    view = _view(session.printer, call.text("decode"))
    key, lookups = request.data("key"), None
    try:
        with typed_client(session.settings) as client:
            past = Past(client, key, serializable=request.flag("serializable"))
            for revision in past.revisions():
                lookups = lookups or Lookups(call, session.settings)
                view.revision(revision, lookups.of(revision.number, key, revision.kv and revision.kv.value))
            compacted = past.compacted()
    except EtcdError as error:
        raise Exit(ERROR, error.message) from None
    except ValueError as error:
        raise Exit(ERROR, str(error)) from None
    if compacted:
        view.compacted(compacted)
    flush()
    if lookups and lookups.note and (isinstance(view, _Text) or call.on("from")):
        print(lookups.note, file=sys.stderr)
    if lookups and isinstance(view, _Text):
        print(UNDO_HINT, file=sys.stderr)


def _view(printer: Printer, decoding: str) -> _Text | _Records:
    if decoding:
        from pyetcd.cli.etcdctl.extensions import decoded

        decoded.shows(decoding, printer)
    if isinstance(printer, SimplePrinter):
        return _Text(decoding)
    if isinstance(printer, JsonPrinter):
        return _Records(printer, decoding)
    raise Exit(BAD_FEATURE, "--history is only for `--write-out=simple`, json and yaml")


class _Text:
    """Prints a summary and a diff for each revision, for people to read."""

    def __init__(self, decoding: str) -> None:
        self._forms = differences.forms(decoding)

    def revision(self, revision: Revision, author: dict[str, str]) -> None:
        words = [f"revision {revision.number}", _CHANGES[revision.change]]
        if revision.kv is not None:
            words += _about(revision.kv, revision.before)
        if author:
            words.append(author["text"])
        emit(", ".join(words) + "\n")
        old, new = (None if kv is None else kv.value for kv in (revision.before, revision.kv))
        if revision.cut and revision.change == "put":
            lines = differences.plain(new or b"", self._forms)
        else:
            lines = differences.change(old, new, self._forms)
        emit("".join(f"{line}\n" for line in lines) + "\n")

    def compacted(self, revision: int) -> None:
        emit(f"compacted before revision {revision}\n")


def _about(kv: KeyValue, before: KeyValue | None) -> list[str]:
    lease, last = kv.lease, before.lease if before is not None else 0
    words = [f"version {kv.version}"]
    if before is not None and before.value == kv.value:
        words.append("same value")
    if lease:
        words.append(f"lease {lease_id(lease)}")
    elif last:
        words.append("without its lease")
    return words


class _Records:
    """Prints one object for each revision, for programs to read."""

    def __init__(self, printer: JsonPrinter, decoding: str) -> None:
        self._printer = printer
        self._key_value: Callable[[Message], Json] = as_object
        if decoding:
            from pyetcd.cli.etcdctl.extensions import decoded

            self._key_value = decoded.key_value

    def revision(self, revision: Revision, author: dict[str, str]) -> None:
        record: dict[str, Json] = {"revision": revision.number, "change": revision.change}
        record |= {name: value for name, value in author.items() if name != "text"}
        if revision.kv is not None:
            record["kv"] = self._key_value(Message("mvccpb.KeyValue", **revision.kv._asdict()))
        self._printer.show(record)

    def compacted(self, revision: int) -> None:
        self._printer.show({"compact_revision": revision})
