"""Reads and writes the marker files in `member`, and tells the state that each shows (`standing.table`).

Our files yield to etcd's log and database, because a restore may replace `snap` and `wal`, and leave the rest
of `member`. So:

* `identity` names the log beside which it was written. Beside another log, no side file counts.
* A `forgotten` that blames the database has a checksum of its meta pages, and counts only for that database.
  So has that of an empty member that gave way, because Go etcd may take writes there afterwards.
"""

from __future__ import annotations

import zlib
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.store.cluster.datadir import DataDir, Forgotten, clear_note, note, note_whole
from pyetcd.store.cluster.identity import DataOwner, has_other_log, log_name, read_identity
from pyetcd.store.cluster.standing.table import TABLE, Standing, remedy
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import Files

# Other releases read these texts, so they must never change. Any other text in `forgotten` means BARRED.
_UNANSWERED: Final = "no other member has answered yet"
_GAVE_WAY: Final = "this member has taken no write, and gives way to one that has data"
_GAVE_WAY_ADVICE: Final = (
    ". If the members with data have no quorum, restart one of them once with --force-new-cluster. The "
    "autopilot does the rest. Without it, move "
)
_GAVE_WAY_END: Final = " aside and add this member to their cluster"
NEW_LOG: Final = "the cluster says that it has run before, but its log is new"  # means WIPED
_FORMER_NEW_LOG: Final = "the cluster knows it as one that has served, and its log has only begun"  # 0.1.0's
_DATABASE_SUM: Final = "; checksum of that database's head: "
_FORMER_ADVICE: Final = ". Remove it from the cluster"  # 0.1.0 wrote this behind the reason

_HEAD_BYTES: Final = 128 << 10  # covers both meta pages at any page size

_log = logs.get("cluster")


class GaveWay(Forgotten):
    """The member's cluster is empty, and another with the same ID has data. `why` says how that shows."""

    standing = Standing.GAVE_WAY

    def __init__(self, why: str, data_dir: DataDir) -> None:
        advice = remedy(self.standing, data_dir.path)
        super().__init__(
            f"this member has taken no write, and gives way to one that has data: {why}. {advice}"
        )
        self.stored_text = f"{_GAVE_WAY}: {why}{_GAVE_WAY_ADVICE}{data_dir.path}{_GAVE_WAY_END}"


class Mark(NamedTuple):
    """A marker file that counts."""

    standing: Standing
    path: str
    why: str
    remedy: str

    @property
    def message(self) -> str:
        return f"{self.path}: {self.why}. {self.remedy}"


def mark_unanswered(files: Files, data_dir: DataDir) -> None:
    note(files, data_dir.unanswered, _UNANSWERED)


def is_unanswered(files: Files, data_dir: DataDir) -> bool:
    return files.exists(data_dir.unanswered)


def mark_doubted(files: Files, data_dir: DataDir, term: int, why: str) -> None:
    note(files, data_dir.doubted, f"{term} {why}")


def clear_doubted(files: Files, data_dir: DataDir) -> None:
    clear_note(files, data_dir.doubted)


def read_doubt(files: Files, data_dir: DataDir) -> tuple[int, str] | None:
    """Return the term and the claim in `doubted`, if that exists. A torn file has the term 0."""
    if not files.exists(data_dir.doubted):
        return None
    term, _, why = files.read(data_dir.doubted).decode("utf-8", "replace").strip().partition(" ")
    return int(term) if term.isdecimal() else 0, why or "a leader has said that entries are missing"


def doubt_mark(files: Files, data_dir: DataDir, *, is_only_voter: bool) -> Mark | None:
    """Return what `doubted` says, or None unless that file exists and counts."""
    doubt = read_doubt(files, data_dir)
    if doubt is None or has_other_log(files, data_dir):
        return None
    _, why = doubt
    standing = Standing.SUSPECT_ALONE if is_only_voter else Standing.SUSPECT
    return Mark(standing, data_dir.doubted, why, remedy(standing, data_dir.path))


def bar(files: Files, data_dir: DataDir, why: str, *, overwrite: bool = False) -> None:
    """Durably refuse later starts."""
    if overwrite or not files.exists(data_dir.forgotten):
        note(files, data_dir.forgotten, why)


def condemn_database(files: Files, data_dir: DataDir, why: str) -> None:
    """Refuse later starts until the database, which must be closed, has been replaced.

    An existing marker stays as it is.
    """
    if not files.exists(data_dir.forgotten):
        note_whole(files, data_dir.forgotten, f"{why}{_DATABASE_SUM}{_database_sum(files, data_dir)}")


def text_to_store(error: BaseException) -> str:
    """Return the `why` for a marker that records this error."""
    return error.stored_text if isinstance(error, GaveWay) else str(error)


def bar_mark(files: Files, data_dir: DataDir) -> Mark | None:
    """Return what `forgotten` says, or None unless that file exists and counts."""
    if not files.exists(data_dir.forgotten) or has_other_log(files, data_dir):
        return None
    standing, why, checksum = _parse_bar(files.read(data_dir.forgotten))
    if checksum and checksum != _database_sum(files, data_dir):
        return None
    return Mark(standing, data_dir.forgotten, why, remedy(standing, data_dir.path))


def _parse_bar(stored: bytes) -> tuple[Standing, str, str]:
    """Split the text of `forgotten` into a state, a reason, and the checksum of a database that it blames."""
    text = stored.decode("utf-8", "replace").strip().partition(_FORMER_ADVICE)[0]
    why, _, checksum = text.partition(_DATABASE_SUM)
    if why.startswith(_GAVE_WAY):
        return Standing.GAVE_WAY, why.partition(_GAVE_WAY_ADVICE)[0], checksum
    if NEW_LOG in why or _FORMER_NEW_LOG in why:
        return Standing.WIPED, why, checksum
    return Standing.BARRED, why or "this member must not rejoin its cluster", checksum


def check_not_barred(files: Files, data_dir: DataDir) -> None:
    """Raise Forgotten if `forgotten` exists and counts."""
    mark = bar_mark(files, data_dir)
    if mark is not None and not TABLE[mark.standing].starts:
        raise Forgotten(mark.message)


def _database_sum(files: Files, data_dir: DataDir) -> str:
    if not files.exists(data_dir.database):
        return "none"
    fd = files.open(data_dir.database)
    try:
        return f"{zlib.crc32(files.pread(fd, _HEAD_BYTES, 0)):08x}"
    finally:
        files.close(fd)


def valid_identity(files: Files, data_dir: DataDir, log: wal.Wal) -> DataOwner | None:
    """Return the recorded identity if it counts beside this log. Earlier versions named no log in it."""
    recorded = read_identity(files, data_dir)
    is_valid = recorded is not None and log.had_secret and recorded.log in ("", log_name(log.secret))
    return recorded if is_valid else None


def clear_outdated(files: Files, data_dir: DataDir, log: wal.Wal, *, is_forced: bool) -> None:
    """Durably remove the markers that do not count beside this log, which has just been opened.

    An outdated `identity` alone is left to be overwritten, because the start may still be refused. But it
    would also void the marker that a forced start writes next.
    """
    if bar_mark(files, data_dir) is None:
        clear_note(files, data_dir.forgotten)
    recorded = read_identity(files, data_dir)
    if recorded is None or not recorded.log or valid_identity(files, data_dir, log):
        return
    _log.info("ignoring side files, because another program has written the log", {"dir": data_dir.member})
    clear_notes(files, data_dir)
    clear_note(files, data_dir.restored_from)
    if is_forced:
        clear_note(files, data_dir.identity)


def clear_notes(files: Files, data_dir: DataDir) -> None:
    """Durably remove the marker files. `forgotten` goes last, since it keeps a start from using the rest."""
    for path in (data_dir.unanswered, data_dir.doubted, data_dir.forgotten):
        clear_note(files, path)


def clear_all(files: Files, data_dir: DataDir) -> None:
    """Durably remove the side files. `identity` goes last, since it shows that the others are outdated."""
    clear_notes(files, data_dir)
    for path in (data_dir.restored_from, data_dir.identity):
        clear_note(files, path)
