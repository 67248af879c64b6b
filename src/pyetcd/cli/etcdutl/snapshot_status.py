"""`snapshot status`: summarises a database file without changing it.

Opening the file verifies every page in use. As in etcd's etcdutl, the hash is the CRC-32C of the names and
contents of all buckets. It is neither HashKV nor the Maintenance service's Hash.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyetcd._native import crc32c, crc_of_rows
from pyetcd.base import gotext
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl import log_setup
from pyetcd.cli.etcdutl.output import Column, chosen_format, show
from pyetcd.cli.etcdutl.paths import check_is_there, open_to_read
from pyetcd.cli.etcdutl.scans import scan_bucket
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.store.cluster.versions import Version
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import DatabaseCorrupt, Pin
from pyetcd.store.storage.files import OsFiles


@dataclass(frozen=True, slots=True)
class SnapshotSummary:
    """`revision` is the last one stored, and `keys` counts the live keys. `version` is empty before 3.6."""

    hash: int
    revision: int
    keys: int
    size_bytes: int
    version: str


def status(call: Invocation) -> None:
    files, path = OsFiles(), call.args[0]
    missing = check_is_there(files, path)
    if missing is not None:
        raise Exit(ERROR, missing)
    output = chosen_format(call)
    log_setup.to_console()
    database = open_to_read(files, path, call)
    pin = database.pin()
    try:
        found = status_of(pin)
    except (DatabaseCorrupt, ValueError) as error:
        raise Exit(ERROR, str(error)) from None
    finally:
        pin.close()
        database.close()
    show(
        [
            Column("hash", "Hash", "hash", found.hash, f"{found.hash:x}"),
            Column("revision", "Revision", "revision", found.revision, str(found.revision)),
            Column("total keys", "Keys", "totalKey", found.keys, str(found.keys)),
            Column(
                "total size", "Size", "totalSize", found.size_bytes, gotext.decimal_size(found.size_bytes)
            ),
            Column("version", "Version", "version", found.version, found.version),
        ],
        output,
    )


def status_of(pin: Pin) -> SnapshotSummary:
    """Read the whole database. Raise ValueError if a record or its key is malformed."""
    crc = 0
    revision = 0
    alive: set[bytes] = set()
    for bucket in pin.buckets():
        crc = crc32c(bucket, crc)
        for rows in scan_bucket(pin, bucket):
            crc = crc_of_rows(rows, crc)
            if bucket != schema.KEY:
                continue
            for stored, record in rows:
                revision, tombstone = _revision_of(stored)
                if tombstone:
                    alive.discard(_key_of(stored, record))
                else:
                    alive.add(_key_of(stored, record))
    alive.discard(b"")  # the record with which a restore raises the revision
    return SnapshotSummary(crc, revision, len(alive), pin.size, _version_of(pin))


def _revision_of(stored: bytes) -> tuple[int, bool]:
    try:
        main, _, tombstone = schema.parse_revision_key(stored)
    except ValueError as error:
        raise ValueError(f"cannot parse revision key: {gotext.quote(stored)} err: {error}") from None
    return main, tombstone


def _key_of(stored: bytes, record: bytes) -> bytes:
    try:
        return key_of(record)
    except ValueError as error:
        shown = gotext.quote(stored)
        raise ValueError(f"cannot unmarshal value, key: {shown} err: {error}") from None


def _version_of(pin: Pin) -> str:
    """Return the storage version, or an empty string if it is missing or malformed."""
    stored = (pin.get(schema.META, schema.STORAGE_VERSION) or b"").decode("utf-8", "replace")
    try:
        return str(Version.parse(stored))
    except ValueError:
        return ""
