"""Works out which members a cluster has after some entries, without applying them to a database.

A start needs that to force a new cluster (`forcing`) and to correct the membership of an old directory
(`old_members`). A change counts here only if `member/applying/state.py` would accept it.
"""

from __future__ import annotations

from collections.abc import Iterable

from google.protobuf.message import DecodeError

from pyetcd.member.applying.configuration import conf_state_of
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.raft import ConfState, EntryType
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import Member
from pyetcd.store.storage.wal import EntryLike


class Roster:
    """The members by ID, and the IDs of removed ones."""

    def __init__(self, members: Iterable[Member], removed: Iterable[int]) -> None:
        self.members = {member.id: member for member in members}
        self.removed = set(removed)

    @property
    def conf_state(self) -> ConfState:
        return conf_state_of(self.members.values())

    def take(self, change: ConfChange | None, max_learners: int) -> bool:
        """Apply a change from `change_in`, and return whether it had an effect."""
        if change is None:
            return False
        try:
            changes.validate(change, self.members, self.removed, max_learners)
        except EtcdError:
            return False
        id = change.node_id
        after = {other: member for other, member in self.members.items() if other != id}
        if change.type != changes.REMOVE:
            after[id] = changes.member_after(change, self.members)
        if all(member.is_learner for member in after.values()):  # raft refuses to be left without a voter
            return False
        self.members = after
        if change.type == changes.REMOVE:
            self.removed.add(id)
        return True


def change_in(entry: EntryLike) -> ConfChange | None:
    """Return the change of members in an entry, or None if it holds none that a member would apply."""
    if entry.type != EntryType.EntryConfChange:
        return None
    try:
        return ConfChange.FromString(entry.data)
    except DecodeError:
        return None
