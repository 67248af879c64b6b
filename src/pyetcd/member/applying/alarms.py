"""Stores the cluster's active alarms in the bucket `alarm`.

As in etcd, the key is the encoded `AlarmMember` and the value is empty. Alarms change only when an entry is
applied, so all members have the same ones.
"""

from __future__ import annotations

from pyetcd.proto.rpc_pb2 import CORRUPT, NONE, NOSPACE, AlarmMember
from pyetcd.store.cluster.membership import Buckets

BUCKET = b"alarm"
NAMES = {NONE: "NONE", NOSPACE: "NOSPACE", CORRUPT: "CORRUPT"}


def name_of(alarm: AlarmMember) -> str:
    """Return the name of an alarm's kind, or, like Go, its number if the kind is unknown."""
    return NAMES.get(alarm.alarm, str(alarm.alarm))


class Alarms:
    """The alarm store."""

    def __init__(self, backend: Buckets) -> None:
        self._backend = backend
        self._active: dict[tuple[int, int], AlarmMember] = {}
        self.seen: dict[tuple[int, int], AlarmMember] = {}  # every alarm active since the start
        self.load()

    def load(self) -> None:
        """Load the alarms from the database, at the start or after it has been replaced."""
        self._active.clear()
        for key, _ in self._backend.scan(BUCKET, b""):
            member = AlarmMember.FromString(key)
            self._active[member.alarm, member.memberID] = member
            self.seen[member.alarm, member.memberID] = member
        self._refresh()

    def _refresh(self) -> None:
        kinds = {kind for kind, _ in self._active}
        self.no_space = NOSPACE in kinds
        self.corrupt = CORRUPT in kinds

    def activate(self, member_id: int, kind: int) -> AlarmMember:
        """Raise an alarm unless it is already active, and return it."""
        existing = self._active.get((kind, member_id))
        if existing is not None:
            return existing
        alarm = AlarmMember(memberID=member_id, alarm=kind)  # type: ignore[arg-type]
        self._active[kind, member_id] = alarm
        self.seen[kind, member_id] = alarm
        self._backend.put(BUCKET, alarm.SerializeToString(), b"")
        self._refresh()
        return alarm

    def deactivate(self, member_id: int, kind: int) -> AlarmMember | None:
        """Clear an alarm and return it, or None if it was not active."""
        alarm = self._active.pop((kind, member_id), None)
        if alarm is not None:
            self._backend.delete(BUCKET, alarm.SerializeToString())
            self._refresh()
        return alarm

    def active(self, kind: int = NONE) -> list[AlarmMember]:
        """The alarms of one kind, or all of them."""
        return [alarm for (its_kind, _), alarm in sorted(self._active.items()) if kind in (NONE, its_kind)]
