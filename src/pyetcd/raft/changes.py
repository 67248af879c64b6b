"""Defines the two forms in which membership changes are proposed.

`ConfChange` (v1) is a single change with an ID, and is the form that etcd proposes. `ConfChangeV2` makes any
number of changes together, through a joint configuration if necessary. Internally everything uses v2.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum


class ConfChangeType(IntEnum):
    ConfChangeAddNode = 0
    ConfChangeRemoveNode = 1
    ConfChangeUpdateNode = 2
    ConfChangeAddLearnerNode = 3


class Transition(IntEnum):
    """Auto uses a joint configuration only if it must. JointImplicit always uses one and leaves it
    automatically. JointExplicit stays in it until the application proposes to leave."""

    ConfChangeTransitionAuto = 0
    ConfChangeTransitionJointImplicit = 1
    ConfChangeTransitionJointExplicit = 2


@dataclass(frozen=True, slots=True)
class ConfChangeSingle:
    """One change. Node 0 means "nothing": etcd blanks the ID of a change it rejected at apply."""

    type: ConfChangeType
    node_id: int


@dataclass(frozen=True, slots=True)
class ConfChangeV2:
    """A change of any number of members."""

    transition: Transition = Transition.ConfChangeTransitionAuto
    changes: tuple[ConfChangeSingle, ...] = ()
    context: bytes = b""

    def as_v2(self) -> ConfChangeV2:
        return self

    def leaves_joint(self) -> bool:
        """An empty change is the request to leave the joint configuration."""
        return self.transition is Transition.ConfChangeTransitionAuto and not self.changes

    def enters_joint(self) -> bool:
        """Whether there are several changes, or the transition asks for a joint configuration."""
        return self.transition is not Transition.ConfChangeTransitionAuto or len(self.changes) > 1

    def auto_leave(self) -> bool:
        """Whether the leader leaves the resulting joint configuration automatically."""
        return self.transition is not Transition.ConfChangeTransitionJointExplicit


@dataclass(frozen=True, slots=True)
class ConfChange:
    """A single change. etcd uses `id` to find the waiting request; raft ignores it."""

    type: ConfChangeType
    node_id: int
    context: bytes = b""
    id: int = 0

    def as_v2(self) -> ConfChangeV2:
        return ConfChangeV2(changes=(ConfChangeSingle(self.type, self.node_id),), context=self.context)


AnyConfChange = ConfChange | ConfChangeV2
