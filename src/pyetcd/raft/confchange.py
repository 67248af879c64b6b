"""Validates a membership change and computes the next configuration.

There are three transitions (Raft thesis, chapter 4). `simple` changes at most one voter. `enter_joint` copies
the voters to the outgoing half and changes the incoming half freely. `leave_joint` drops the outgoing half.
Each returns a new configuration with its progress map, or raises `InvalidConfChange` and changes nothing.

Invariants:

* Every member has a `Progress`, and no member is both voter and learner.
* `learners_next` are outgoing voters.
* Only a joint configuration has an outgoing half, `learners_next` or `auto_leave`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pyetcd.raft.changes import ConfChangeSingle, ConfChangeType, ConfChangeV2
from pyetcd.raft.errors import InvalidConfChange
from pyetcd.raft.progress import Progress
from pyetcd.raft.quorum import Joint
from pyetcd.raft.tracker import Configuration, Tracker
from pyetcd.raft.types import ConfState

Outcome = tuple[Configuration, Mapping[int, Progress]]


class _Draft:
    """A mutable copy of a configuration and its progress map."""

    def __init__(
        self, tracker: Tracker, config: Configuration, progress: Mapping[int, Progress], last_index: int
    ) -> None:
        self._tracker = tracker
        self._last_index = last_index
        self.incoming = set(config.voters.incoming)
        self.outgoing = set(config.voters.outgoing)
        self.learners = set(config.learners)
        self.learners_next = set(config.learners_next)
        self.auto_leave = config.auto_leave
        self.progress = {id: pr.copy() for id, pr in progress.items()}

    def apply(self, changes: Sequence[ConfChangeSingle]) -> None:
        for change in changes:
            if change.node_id == 0:
                continue
            if change.type is ConfChangeType.ConfChangeAddNode:
                self._make_voter(change.node_id)
            elif change.type is ConfChangeType.ConfChangeAddLearnerNode:
                self._make_learner(change.node_id)
            elif change.type is ConfChangeType.ConfChangeRemoveNode:
                self._remove(change.node_id)
        if not self.incoming:
            raise InvalidConfChange("removed all voters")

    def _make_voter(self, id: int) -> None:
        if id not in self.progress:
            self._introduce(id, is_learner=False)
        self.progress[id].is_learner = False
        self.learners.discard(id)
        self.learners_next.discard(id)
        self.incoming.add(id)

    def _make_learner(self, id: int) -> None:
        known = self.progress.get(id)
        if known is None:
            self._introduce(id, is_learner=True)
            self.learners.add(id)
            return
        if known.is_learner:
            return
        self._remove(id)
        self.progress[id] = known
        if id in self.outgoing:
            self.learners_next.add(id)  # a voter until the joint configuration is left
        else:
            known.is_learner = True
            self.learners.add(id)

    def _remove(self, id: int) -> None:
        self.incoming.discard(id)
        self.learners.discard(id)
        self.learners_next.discard(id)
        if id not in self.outgoing:
            self.progress.pop(id, None)

    def _introduce(self, id: int, is_learner: bool) -> None:
        # Probing starts at our last index. A new member counts as active. Otherwise a quorum check before its
        # first response could make the leader step down.
        self.progress[id] = Progress(
            0, max(self._last_index, 1), self._tracker.new_window(), is_learner, recent_active=True
        )

    def finish(self) -> Outcome:
        config = Configuration(
            Joint(self.incoming, self.outgoing),
            frozenset(self.learners),
            frozenset(self.learners_next),
            self.auto_leave,
        )
        check(config, self.progress)
        return config, self.progress


def check(config: Configuration, progress: Mapping[int, Progress]) -> None:
    """Raise InvalidConfChange if an invariant of this module is violated."""
    incoming, outgoing = config.voters.incoming, config.voters.outgoing
    for id in (*config.voters.ids(), *config.learners, *config.learners_next):
        if id not in progress:
            raise InvalidConfChange(f"no progress for {id}")
    for id in config.learners_next:
        if id not in outgoing:
            raise InvalidConfChange(f"{id} is in LearnersNext, but not Voters[1]")
        if progress[id].is_learner:
            raise InvalidConfChange(f"{id} is in LearnersNext, but is already marked as learner")
    for id in config.learners:
        if id in outgoing:
            raise InvalidConfChange(f"{id} is in Learners and Voters[1]")
        if id in incoming:
            raise InvalidConfChange(f"{id} is in Learners and Voters[0]")
        if not progress[id].is_learner:
            raise InvalidConfChange(f"{id} is in Learners, but is not marked as learner")
    if not outgoing:
        if config.learners_next:
            raise InvalidConfChange("cfg.LearnersNext must be nil when not joint")
        if config.auto_leave:
            raise InvalidConfChange("AutoLeave must be false when not joint")


def simple(tracker: Tracker, last_index: int, changes: Sequence[ConfChangeSingle]) -> Outcome:
    """Apply changes that alter at most one voter, outside a joint configuration."""
    return _simple(tracker, (tracker.config, tracker.progress), last_index, changes)


def _simple(
    tracker: Tracker, current: Outcome, last_index: int, changes: Sequence[ConfChangeSingle]
) -> Outcome:
    config, progress = current
    if config.voters.is_joint():
        raise InvalidConfChange("can't apply simple config change in joint config")
    draft = _Draft(tracker, config, progress, last_index)
    draft.apply(changes)
    if len(draft.incoming ^ config.voters.incoming) > 1:
        raise InvalidConfChange("more than one voter changed without entering joint config")
    return draft.finish()


def enter_joint(
    tracker: Tracker, last_index: int, auto_leave: bool, changes: Sequence[ConfChangeSingle]
) -> Outcome:
    """Keep the current voters as the outgoing half, and apply the changes to the incoming half."""
    return _enter_joint(tracker, (tracker.config, tracker.progress), last_index, auto_leave, changes)


def _enter_joint(
    tracker: Tracker,
    current: Outcome,
    last_index: int,
    auto_leave: bool,
    changes: Sequence[ConfChangeSingle],
) -> Outcome:
    config, progress = current
    if config.voters.is_joint():
        raise InvalidConfChange("config is already joint")
    if not config.voters.incoming:
        raise InvalidConfChange("can't make a zero-voter config joint")
    draft = _Draft(tracker, config, progress, last_index)
    draft.outgoing = set(draft.incoming)
    draft.apply(changes)
    draft.auto_leave = auto_leave
    return draft.finish()


def leave_joint(tracker: Tracker, last_index: int) -> Outcome:
    """Drop the outgoing half. Demoted voters become learners, and removed voters lose their progress."""
    if not tracker.config.voters.is_joint():
        raise InvalidConfChange("can't leave a non-joint config")
    draft = _Draft(tracker, tracker.config, tracker.progress, last_index)
    for id in draft.learners_next:
        draft.learners.add(id)
        draft.progress[id].is_learner = True
    draft.learners_next.clear()
    for id in draft.outgoing:
        if id not in draft.incoming and id not in draft.learners:
            draft.progress.pop(id, None)
    draft.outgoing.clear()
    draft.auto_leave = False
    return draft.finish()


def apply(tracker: Tracker, last_index: int, change: ConfChangeV2) -> Outcome:
    """Run the transition that `change` asks for."""
    if change.leaves_joint():
        return leave_joint(tracker, last_index)
    if change.enters_joint():
        return enter_joint(tracker, last_index, change.auto_leave(), change.changes)
    return simple(tracker, last_index, change.changes)


def restore(tracker: Tracker, last_index: int, state: ConfState) -> Outcome:
    """Build the configuration that `state` describes.

    A joint one takes two stages. The first adds the outgoing voters one by one. The second enters the joint
    configuration by removing them all and adding the incoming ones.
    """
    add, learn, drop = (
        ConfChangeType.ConfChangeAddNode,
        ConfChangeType.ConfChangeAddLearnerNode,
        ConfChangeType.ConfChangeRemoveNode,
    )
    incoming = [
        *(ConfChangeSingle(drop, id) for id in state.voters_outgoing),
        *(ConfChangeSingle(add, id) for id in state.voters),
        *(ConfChangeSingle(learn, id) for id in (*state.learners, *state.learners_next)),
    ]
    outgoing = [ConfChangeSingle(add, id) for id in state.voters_outgoing]
    outcome: Outcome = (Configuration(), {})
    for change in outgoing or incoming:
        outcome = _simple(tracker, outcome, last_index, [change])
    if outgoing:
        outcome = _enter_joint(tracker, outcome, last_index, state.auto_leave, incoming)
    return outcome
