"""Decides whether our own files in `member` still count. They yield to etcd's log and database.

A restore may replace `snap` and `wal`, and leave the rest of `member`. So:

* `identity` names the log beside which it was written. Beside another log, no side file counts.
* A `forgotten` that blames the database has a checksum of its meta pages, and counts only for that database.
  So has that of an empty member that gave way, because Go etcd may take writes there afterwards.
"""

from __future__ import annotations

import zlib

from pyetcd import logs
from pyetcd.cluster import datadir
from pyetcd.cluster.datadir import DataDir, Forgotten
from pyetcd.cluster.identity import Identity, has_other_log, log_name, read_identity
from pyetcd.storage import wal
from pyetcd.storage.files import Files

_GAVE_WAY = "this member has taken no write, and gives way to one that has data"
_DATABASE_SUM = "; checksum of that database's head: "
_HEAD_BYTES = 128 << 10  # covers both meta pages at any page size

_log = logs.get("cluster")


class GaveWay(Forgotten):
    """The member's cluster is empty, and another with the same ID has data. `why` says how that shows."""

    def __init__(self, why: str, place: DataDir) -> None:
        super().__init__(
            f"{_GAVE_WAY}: {why}. If the members with data have no quorum, restart one of them once with "
            f"--force-new-cluster. The autopilot does the rest. Without it, move {place.path} aside and add "
            "this member to their cluster"
        )


def why_barred(files: Files, place: DataDir) -> str | None:
    """Return the reason in `forgotten`, or None unless that file exists and counts."""
    text = datadir.why_forgotten(files, place)
    if text is None or has_other_log(files, place):
        return None
    why, _, checksum = text.partition(_DATABASE_SUM)
    return None if checksum and checksum != _database_sum(files, place) else why


def check_not_barred(files: Files, place: DataDir) -> None:
    """Raise Forgotten if `forgotten` exists and counts."""
    why = why_barred(files, place)
    if why is not None:
        remedy = "" if is_giving_way(why) else f". {datadir.forgotten_remedy(place)}"
        raise Forgotten(f"{place.forgotten}: {why}{remedy}")


def is_giving_way(why: str) -> bool:
    return why.startswith(_GAVE_WAY)


def why_doubted(files: Files, place: DataDir) -> str | None:
    """Return the claim in `doubted`, or None unless that file exists and counts."""
    doubt = datadir.read_doubt(files, place)
    return doubt[1] if doubt and not has_other_log(files, place) else None


def condemn_database(files: Files, place: DataDir, why: str) -> None:
    """Refuse later starts until the database, which must be closed, has been replaced.

    An existing marker stays as it is.
    """
    if datadir.why_forgotten(files, place) is None:
        datadir.note_whole(files, place.forgotten, f"{why}{_DATABASE_SUM}{_database_sum(files, place)}")


def valid_identity(files: Files, place: DataDir, log: wal.Wal) -> Identity | None:
    """Return the recorded identity if it counts beside this log. Earlier versions named no log in it."""
    recorded = read_identity(files, place)
    is_valid = recorded is not None and log.had_secret and recorded.log in ("", log_name(log.secret))
    return recorded if is_valid else None


def clear_outdated(files: Files, place: DataDir, log: wal.Wal, *, is_forced: bool) -> None:
    """Durably remove the markers that do not count beside this log, which has just been opened.

    An outdated `identity` alone is left to be overwritten, because the start may still be refused. But it
    would also void the marker that a forced start writes next.
    """
    if why_barred(files, place) is None:
        datadir.clear_note(files, place, place.forgotten)
    recorded = read_identity(files, place)
    if recorded is None or not recorded.log or valid_identity(files, place, log):
        return
    _log.info("ignoring side files, because another program has written the log", {"dir": place.member})
    datadir.clear_notes(files, place)
    datadir.clear_note(files, place, place.restored_from)
    if is_forced:
        datadir.clear_note(files, place, place.identity)


def clear_all(files: Files, place: DataDir) -> None:
    """Durably remove the side files. `identity` goes last, since it shows that the others are outdated."""
    datadir.clear_notes(files, place)
    for path in (place.restored_from, place.identity):
        datadir.clear_note(files, place, path)


def _database_sum(files: Files, place: DataDir) -> str:
    if not files.exists(place.database):
        return "none"
    fd = files.open(place.database)
    try:
        return f"{zlib.crc32(files.pread(fd, _HEAD_BYTES, 0)):08x}"
    finally:
        files.close(fd)
