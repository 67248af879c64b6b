"""Checks that every record in the `key` bucket is well formed, and that each key's history is continuous.

This is stricter than a member's start. A put must increment the version and keep the create revision, until a
tombstone ends the key's generation. A compaction must leave at most one revision per key up to its revision.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.base import gotext
from pyetcd.cli.etcdutl.checks.findings import Report
from pyetcd.cli.etcdutl.scans import scan_bucket
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Pin

WHERE: Final = "bucket key"
ADVICE: Final = (
    "Compare the output of etcdutl hashkv on all members. Move the directory of the one that differs aside "
    "and keep it. Then remove that member and add it again, or restore a snapshot."
)
_COMPACTIONS: Final = (schema.FINISHED_COMPACT, schema.SCHEDULED_COMPACT)


class HistoryCheck:
    """Checks records one by one, in revision order."""

    def __init__(self, report: Report, compacted: int, scheduled: int, leases: Iterable[int]) -> None:
        self._report = report
        self._compacted = compacted
        self._settled = max(compacted, scheduled)  # up to here, revisions may be gone
        self._leases = frozenset(leases)
        # Each key's latest (main revision, create revision, version). The last two are 0 after a tombstone.
        self._last: dict[bytes, tuple[int, int, int]] = {}
        self._attached: dict[bytes, int] = {}
        self._superseded = 0
        self.revision = 0
        self.revisions = 0

    @property
    def keys(self) -> int:
        return sum(1 for _, created, _ in self._last.values() if created)

    def take(self, stored: bytes, record: bytes) -> None:
        try:
            main, _, is_tombstone = schema.parse_revision_key(stored)
        except ValueError as error:
            self._bad(str(error), "invalid revision keys")
            return
        self.revisions += 1
        self.revision = main
        if not record:
            return  # `snapshot restore --bump-revision` writes an empty record
        try:
            kv = KeyValue.FromString(record)
        except DecodeError:
            self._bad(f"revision {main}: its record cannot be read", "records that cannot be read")
            return
        before = self._last.get(kv.key)
        if is_tombstone:
            self._take_tombstone(main, kv, before)
        else:
            self._take_put(main, kv, before)

    def _take_tombstone(self, main: int, kv: KeyValue, before: tuple[int, int, int] | None) -> None:
        if (before is None or not before[1]) and main > self._settled:
            shown = gotext.quote(kv.key)
            self._bad(f"revision {main} deletes {shown}, which is not there", "deletions of keys not there")
        self._note_superseded(before, main)
        self._last[kv.key] = (main, 0, 0)
        self._attached.pop(kv.key, None)

    def _take_put(self, main: int, kv: KeyValue, before: tuple[int, int, int] | None) -> None:
        why = self._why_not(main, kv, before)
        if why:
            self._bad(f"revision {main}: {gotext.quote(kv.key)} {why}", "inconsistent revisions")
        self._note_superseded(before, main)
        self._last[kv.key] = (main, kv.create_revision, kv.version)
        if kv.lease:
            self._attached[kv.key] = kv.lease
        else:
            self._attached.pop(kv.key, None)

    def _why_not(self, main: int, kv: KeyValue, before: tuple[int, int, int] | None) -> str:
        """Return why a put cannot follow the key's previous state, or an empty string if it can."""
        if kv.mod_revision != main:
            return f"has the mod revision {kv.mod_revision}"
        created, version = kv.create_revision, kv.version
        is_of = f"has version {version} and create revision {created}"
        if not 1 <= created <= main or version < 1:
            return is_of
        if main <= self._settled:
            return ""  # a compaction may have removed the earlier revisions
        if before is None or not before[1]:
            return "" if (created, version) == (main, 1) else f"{is_of}, but the key did not exist before"
        if (created, version) != (before[1], before[2] + 1):
            return f"{is_of}, but follows version {before[2]} with create revision {before[1]}"
        return ""

    def _note_superseded(self, before: tuple[int, int, int] | None, main: int) -> None:
        if before is not None and before[1] and main <= self._compacted:
            self._superseded += 1

    def close(self) -> None:
        """Report missing leases and uncompacted revisions, once all records are read."""
        lost = {lease for lease in self._attached.values() if lease not in self._leases}
        if lost:
            keys = sum(1 for lease in self._attached.values() if lease in lost)
            shown = ", ".join(f"{lease & (1 << 64) - 1:x}" for lease in sorted(lost)[:3])
            self._report.warn(
                WHERE,
                f"{keys} keys are attached to {len(lost)} leases that do not exist ({shown})",
                "They never expire: put them again with a lease, or delete them.",
            )
        if self._superseded:
            self._report.warn(
                WHERE,
                f"{self._superseded} superseded revisions remain after the compaction to {self._compacted}",
                "HashKV leaves them out, and the next compaction takes them away.",
            )
        self._last.clear()
        self._attached.clear()

    def _bad(self, problem: str, kind: str) -> None:
        self._report.damage(WHERE, problem, ADVICE, kind)


def check_history(report: Report, pin: Pin, leases: Iterable[int]) -> None:
    compacted, scheduled = (_compaction(report, pin, key) for key in _COMPACTIONS)
    if scheduled > compacted:
        report.note(WHERE, f"a compaction to {scheduled} is not finished", "The next start goes on with it.")
    history = HistoryCheck(report, compacted, scheduled, leases)
    for rows in scan_bucket(pin, schema.KEY):
        for stored, record in rows:
            history.take(stored, record)
    report.fact("history", "revision", max(history.revision, compacted, scheduled, 1))
    report.fact("history", "compacted revision", max(compacted, scheduled))
    report.fact("history", "revisions", history.revisions)
    report.fact("history", "keys", history.keys)
    history.close()


def _compaction(report: Report, pin: Pin, key: bytes) -> int:
    """Return the compaction revision stored under `key`, or 0 if there is none."""
    stored = pin.get(schema.META, key)
    try:
        return 0 if stored is None else schema.parse_revision_key(stored)[0]
    except ValueError as error:
        report.damage("bucket meta", f"{key.decode()}: {error}", ADVICE)
        return 0
