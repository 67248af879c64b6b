"""Who the voters of one replicated log are at each index, by its entries rather than by what raft counts.

Only the first voters are taken from a member. Each later change either has the effect that its entry names,
or is refused. The first member that applies it shows which, and `journal` demands a cause for each refusal.
"""

from __future__ import annotations

from bisect import bisect_right

from pyetcd.proto import raft_pb2
from pyetcd.raft import Entry


class Voters:
    """`first` are the voters once the entries up to `index` are applied."""

    def __init__(self, index: int, first: frozenset[int]) -> None:
        self._indexes = [index]
        self._voters = [first]

    def at(self, index: int) -> frozenset[int]:
        return self._voters[max(bisect_right(self._indexes, index) - 1, 0)]

    def admit(self, entry: Entry, counted: frozenset[int]) -> bool:
        """Return whether a member may count these voters after it has applied this change."""
        if entry.index <= self._indexes[-1]:
            return entry.index < self._indexes[0] or counted == self.at(entry.index)
        before, change = self._voters[-1], raft_pb2.ConfChange.FromString(entry.data)
        effects = {
            raft_pb2.ConfChangeAddNode: before | {change.node_id},
            raft_pb2.ConfChangeRemoveNode: before - {change.node_id},
        }
        self._indexes.append(entry.index)
        self._voters.append(counted)
        return counted in (before, effects.get(change.type))


def removed_by(entry: Entry) -> frozenset[int]:
    """Return the member that this entry removes, if it removes one."""
    change = raft_pb2.ConfChange.FromString(entry.data if entry.type else b"")
    return frozenset([change.node_id] if change.type == raft_pb2.ConfChangeRemoveNode else [])
