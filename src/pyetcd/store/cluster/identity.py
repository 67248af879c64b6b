"""Records whose data a directory holds, so that this is known even if its log or its database is damaged.

`member/identity` has one line: a checksum, and JSON. A file that is missing or damaged is written anew from
the log, with an unknown incarnation.
"""

from __future__ import annotations

import hashlib
import json
import zlib
from contextlib import suppress
from typing import NamedTuple

from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM, read_metadata
from pyetcd.store.cluster.datadir import DataDir, note_whole
from pyetcd.store.cluster.incarnation import FOUNDED, RESTORED, UNKNOWN, Incarnation, parse_incarnation
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.snap import Snapshots
from pyetcd.store.storage.wal.scan import Contents, read_segment
from pyetcd.store.storage.wal.segments import list_segments


class DataOwner(NamedTuple):
    """An ID that cannot be read is 0. `forced_out` has the members that `--force-new-cluster` has removed."""

    member_id: int = 0
    cluster_id: int = 0
    incarnation: Incarnation = UNKNOWN
    forced_out: tuple[int, ...] = ()
    log: str = ""  # see `log_name`; earlier versions recorded none
    was_forced: bool = False
    refused_forcings: int = 0  # since the last start


def log_name(secret: bytes) -> str:
    """Return the name of the log whose marks have this secret."""
    return hashlib.sha256(secret).hexdigest()[:16]


def write_identity(files: Files, data_dir: DataDir, identity: DataOwner) -> None:
    text = json.dumps(
        {
            "memberID": identity.member_id,
            "clusterID": identity.cluster_id,
            "incarnation": identity.incarnation.text,
            "forcedOut": identity.forced_out,
            "log": identity.log,
            "wasForced": identity.was_forced,
            "refusedForcings": identity.refused_forcings,
        }
    )
    note_whole(files, data_dir.identity, f"{zlib.crc32(text.encode()):08x} {text}")


def read_identity(files: Files, data_dir: DataDir) -> DataOwner | None:
    if not files.exists(data_dir.identity):
        return None
    checksum, _, text = files.read(data_dir.identity).strip().partition(b" ")
    if not text or checksum != b"%08x" % zlib.crc32(text):
        return None
    found = json.loads(text)
    return DataOwner(
        member_id=found["memberID"],
        cluster_id=found["clusterID"],
        incarnation=parse_incarnation(found["incarnation"]),
        forced_out=tuple(found["forcedOut"]),
        log=found.get("log", ""),
        was_forced=found.get("wasForced", bool(found["forcedOut"])),
        refused_forcings=found.get("refusedForcings", 0),
    )


def has_other_log(files: Files, data_dir: DataDir) -> bool:
    """Return whether the log is not the one that `identity` names. A damaged log proves nothing.

    Raise OSError if the log cannot be read, because it may be a restored one, beside which no marker counts.
    """
    recorded = read_identity(files, data_dir)
    if recorded is None or not recorded.log:
        return False
    try:
        segment = _last_segment(files, data_dir)
    except wal.WalError:
        return False
    if segment is None or segment.metadata is None or segment.stop.damage:
        return False
    return log_name(segment.secret) != recorded.log


def salvage_identity(files: Files, data_dir: DataDir) -> DataOwner:
    """Return what can be read of the identity of a directory that cannot be opened."""
    recorded = read_identity(files, data_dir)
    if recorded is not None and not has_other_log(files, data_dir):
        return recorded
    snapshots = Snapshots(files, data_dir.snap).names() if files.is_dir(data_dir.snap) else []
    is_restored = bool(snapshots) and max(snapshots).startswith(f"{BOOTSTRAP_TERM:016x}-")
    ids, segment = (0, 0), _last_segment(files, data_dir)
    if segment is not None and segment.metadata is not None:
        with suppress(ValueError):
            ids = read_metadata(segment.metadata)
    return DataOwner(*ids, Incarnation(RESTORED) if is_restored else UNKNOWN)


def has_only_founded(files: Files, data_dir: DataDir) -> bool:
    """Whether the directory holds nothing but the first entries of an empty cluster."""
    recorded = read_identity(files, data_dir)
    if recorded is None or recorded.incarnation != Incarnation(FOUNDED) or has_other_log(files, data_dir):
        return False
    segment = _last_segment(files, data_dir)
    if segment is None or segment.segment.sequence or segment.stop.damage:
        return False
    terms = (*segment.entries, *(marker.term for marker, _ in segment.markers))
    return all(term <= BOOTSTRAP_TERM for term in terms)


def _last_segment(files: Files, data_dir: DataDir) -> Contents[int] | None:
    """Read it up to its first fault. Each entry is represented by its term."""
    if not wal.exists(files, data_dir.wal):
        return None
    segment = list_segments(files, data_dir.wal)[-1]
    fd = files.open(segment.path)
    try:
        return read_segment(files, segment, fd, lambda term, index, kind, data, size: term)
    finally:
        files.close(fd)
