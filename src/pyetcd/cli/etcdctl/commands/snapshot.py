"""`snapshot save`: writes one member's current database to a file, or to standard output.

A file begins as `<name>.<random>.part`, so that no two runs share one. It is renamed once it is durable, and
is removed after a failure. The stream ends with the SHA-256 of the database. Go's etcdctl checks only that a
hash seems to be present. We verify it, or else a damaged backup is noticed only when it is needed.
`snapshot_cleaning` then removes from a file what was compacted away.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import closing, redirect_stdout
from functools import partial

from pyetcd.base import gotext
from pyetcd.base.gotext import os_error
from pyetcd.base.runtime.directories import sync_parent
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.commands.kv import serializable
from pyetcd.cli.etcdctl.commands.snapshot_source import bring_up_to_date
from pyetcd.cli.etcdctl.commands.streams import messages
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.etcdctl.targets import is_stream
from pyetcd.cli.exits import BAD_ARGS, INTERRUPTED, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite

SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
SECTOR_BYTES = 512  # a database's size is a multiple of this, so an appended hash shows in the length
SAVER = "snapshot/v3_snapshot.go"
READER = "v3/maintenance.go"


def save(call: Invocation) -> None:
    path = call.args[0]
    # A password prompt must not become part of the data.
    with redirect_stdout(sys.stderr if path == "-" else sys.stdout):
        settings = Settings(call)
    seconds = settings.command_timeout if call.flags["command-timeout"].changed else None
    may_be_old = serializable(call.text("consistency"))
    if path == "-" and sys.stdout.isatty():
        raise Exit(
            BAD_ARGS, "standard output is a terminal: redirect it, or name a file (./- for one called -)"
        )
    if path != "-" and is_stream(path):
        raise Exit(BAD_ARGS, f"{path} is no regular file, and would be replaced by one: name - and redirect")
    if len(settings.endpoints) != 1:
        named = " ".join(settings.endpoints)
        raise Exit(INTERRUPTED, f"snapshot must be requested to one selected node, not multiple [{named}]")
    try:
        client = Client(settings, logger="client")
    except Exit as unusable:
        raise Exit(INTERRUPTED, unusable.message) from None
    client.logger = ""  # Go's etcdctl makes no further call that could be logged
    begin = partial(Deadline, seconds) if may_be_old else partial(bring_up_to_date, client, seconds)
    if path == "-":
        with closing(client):
            _receive(client, settings.endpoints[0], "/dev/stdout", _write_to_stdout, begin())
        return
    part = f"{path}.{os.urandom(4).hex()}.part"
    _remove_at_sigterm(part)
    try:
        version = _fetch(client, settings.endpoints[0], part, begin)
        _rename(part, path)
    finally:
        client.close()
        _remove(part)
    notes.info("saved", {"path": path}, caller=f"{SAVER}:121")
    emit(f"Snapshot saved at {path}\n")
    if version:
        emit(f"Server version {version}\n")


def _remove(part: str) -> None:
    if os.path.lexists(part):
        os.unlink(part)


def _remove_at_sigterm(part: str) -> None:
    """Remove the file before the signal has its usual effect, because no later run would reuse it."""

    def end(*_: object) -> None:
        _remove(part)
        signal.signal(signal.SIGTERM, usual)
        signal.raise_signal(signal.SIGTERM)

    if (usual := signal.getsignal(signal.SIGTERM)) != signal.SIG_IGN:
        signal.signal(signal.SIGTERM, end)


def _write_to_stdout(data: bytes) -> None:
    """Write without a buffer, so that a failure is reported once, and at once."""
    while data:
        written = os.write(sys.stdout.fileno(), data)
        data = data[written:]


def _fetch(client: Client, endpoint: str, part: str, begin: Callable[[], Deadline]) -> str:
    """Download the database to `part`. Return the server's version, or "" before 3.6. Raises Exit.

    `begin` is called once the file exists, and returns the download's deadline.
    """
    from pyetcd.store.storage.files import OsFiles
    from pyetcd.store.storage.streaming import StreamedFile

    try:
        fd = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise Exit(INTERRUPTED, f"could not open {part} (open {part}: {os_error(error)})") from None
    try:
        notes.info("created temporary db file", {"path": part}, caller=f"{SAVER}:83")
        started = time.monotonic_ns()
        size, version = _receive(client, endpoint, part, StreamedFile(OsFiles(), fd).write, begin())
        _clean(part)
        try:
            os.fsync(fd)
        except OSError as error:
            raise Exit(INTERRUPTED, f"could not fsync snapshot: sync {part}: {os_error(error)}") from None
    finally:
        os.close(fd)
    fields: dict[str, str | int] = {
        "endpoint": endpoint,
        "size": gotext.decimal_size(size),
        "took": gotext.duration_ns(time.monotonic_ns() - started),
        "etcd-version": version,
    }
    notes.info("fetched snapshot", fields, caller=f"{SAVER}:111")
    return version


def _clean(part: str) -> None:
    from pyetcd.cli.etcdctl.commands.snapshot_cleaning import Unexamined, clean
    from pyetcd.store.storage.files import OsFiles

    try:
        clean(OsFiles(), part)
    except Unexamined as error:
        kept = "could not examine the snapshot; it is saved as it came, and may hold compacted values"
        notes.warn(kept, {"error": str(error)}, caller=f"{SAVER}:111")
    except OSError as error:
        raise Exit(INTERRUPTED, f"could not write snapshot: write {part}: {os_error(error)}") from None


def _receive(
    client: Client, endpoint: str, path: str, write: Callable[[bytes], None], deadline: Deadline
) -> tuple[int, str]:
    """Pass the stream's blobs to `write`. Return the byte count and the server's version. Raises Exit."""
    from pyetcd.cli.progress_bar import ProgressBar
    from pyetcd.client.snapshots import HASH_BYTES, SnapshotDigest

    bar = ProgressBar(0, in_bytes=True)
    digest, size = SnapshotDigest(), 0
    version, first = "", True
    try:
        for message in messages(client, SNAPSHOT, lite.Message("etcdserverpb.SnapshotRequest"), deadline):
            answer = lite.decode("etcdserverpb.SnapshotResponse", message)
            if first:
                first, version = False, answer.text("version")
                notes.info("opened snapshot stream; downloading", {}, caller=f"{READER}:236", logger="client")
                notes.info("fetching snapshot", {"endpoint": endpoint}, caller=f"{SAVER}:96")
            blob = answer.data("blob")
            try:
                write(blob)
            except OSError as error:
                words = f"write {path}: {os_error(error)}"
                raise Exit(INTERRUPTED, f"could not write snapshot: {words}") from None
            digest.update(blob)
            size += len(blob)
            bar.total = size + answer.number("remaining_bytes")
            bar.advance(len(blob))
    except CallError as error:
        note: dict[str, str | int] = {"error": error.as_grpc()}
        failed = "failed to receive from snapshot stream; closing"
        notes.warn(failed, note, caller=f"{READER}:304", logger="client")
        late = error.message == "context deadline exceeded"
        words = str(error) if late else error.as_grpc()
        raise Exit(INTERRUPTED, words if first else f"could not write snapshot: {words}") from None
    finally:
        bar.close()
    notes.info("completed snapshot read; closing", {}, caller=f"{READER}:302", logger="client")
    if size % SECTOR_BYTES != HASH_BYTES:
        raise Exit(INTERRUPTED, f"sha256 checksum not found [bytes: {size}]")
    if mismatch := digest.mismatch():
        raise Exit(INTERRUPTED, mismatch)
    return size, version


def _rename(part: str, path: str) -> None:
    try:
        os.rename(part, path)
    except OSError as error:
        # Go reports a directory at the target as "file exists".
        words = "file exists" if isinstance(error, IsADirectoryError) else os_error(error)
        reason = f"rename {part} {path}: {words}"
        raise Exit(INTERRUPTED, f"could not rename {part} to {path} ({reason})") from None
    sync_parent(path)
