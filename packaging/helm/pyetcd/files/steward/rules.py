"""What the steward does, as pure functions of what it has seen."""

from collections.abc import Collection, Mapping, Sequence, Set
from typing import NamedTuple

TOLERANT_SIZE = 3  # a smaller cluster can never spare a member


class Member(NamedTuple):
    """`ordinal` is its pod's number, or None for a member outside the StatefulSet."""

    id: int
    name: str
    ordinal: int | None
    peer_url: str
    is_learner: bool

    def is_surplus(self, replicas: int) -> bool:
        """Scaling to 0 pauses the cluster, and keeps its members."""
        return self.ordinal is not None and 0 < replicas <= self.ordinal


class Pod(NamedTuple):
    """A pod that is being deleted has a `deadline`, in Unix seconds."""

    uid: str
    is_ready: bool
    is_outdated: bool
    deadline: float | None


class View(NamedTuple):
    """`answering` names the members that answer now, because a pod's readiness lags behind.

    It leaves out the other pods' members whose disks hang.
    """

    replicas: int
    pods: Mapping[str, Pod]
    members: Sequence[Member]
    answering: Set[str]


def reason_to_stay(view: View, name: str) -> str:
    """Return why the member of this pod, which is being deleted, must go on running, or an empty string."""
    own = next((each for each in view.members if each.name == name), None)
    if own is None:
        return ""
    if own.is_surplus(view.replicas):  # even a learner, which might be promoted as it stops
        absent = "" if next_to_remove(view) else f", which waits for {_absent(view, _staying(view))}"
        return f"it must first be removed from the cluster{absent}"
    if (
        own.is_learner
        or _is_down(view, name)
        or max(view.replicas, len(_voters(view.members))) < TOLERANT_SIZE
    ):
        return ""
    # Pods that are deleted together stop in turn, so each can count on those behind it.
    queue = sorted((pod.deadline, each) for each, pod in view.pods.items() if pod.deadline)
    behind = {each for _, each in queue[[each for _, each in queue].index(name) + 1 :]}
    left = _staying(view) | (behind & view.answering)
    if has_quorum(view.members, left):
        return ""
    return f"the quorum needs it, so it waits for {_absent(view, left | {name})}"


def must_await_peers(view: View, name: str) -> bool:
    """Whether this member must go on running even while it reaches no peer.

    No new pod would bring a surplus member back, so a ready pod must show that there is a quorum without it.
    """
    is_surplus = any(each.name == name and each.is_surplus(view.replicas) for each in view.members)
    return is_surplus and not any(pod.is_ready and not pod.deadline for pod in view.pods.values())


def next_to_remove(view: View) -> Member | None:
    """Return a surplus member without which there is a quorum. Those that are down come first."""
    staying = _staying(view)
    surplus = [each for each in view.members if each.is_surplus(view.replicas)]
    for member in sorted(surplus, key=lambda each: (each.name in staying, not each.is_learner, each.name)):
        if member.is_learner or has_quorum([each for each in view.members if each != member], staying):
            return member
        # No pod counts on a member that is down, but a deleted one may wait for it, and it never returns.
        if _is_down(view, member.name) and has_quorum(view.members, view.answering):
            return member
    return None


def next_leader(view: View, leader: Member) -> Member:
    """Choose who follows a leader that is the next to be removed."""
    able = [each for each in _voters(view.members) if each != leader and each.name in _staying(view)]
    return min(able, key=lambda each: each.is_surplus(view.replicas))


def next_to_update(view: View) -> str | None:
    """Return a pod that is down and has old settings, unless one is down with the new ones too.

    The new settings may be its repair, but Kubernetes updates no other pod while one waits to stop.
    """
    down = {name: pod for name, pod in view.pods.items() if _is_down(view, name)}
    voters = {each.name for each in _voters(view.members)}
    down = {name: pod for name, pod in down.items() if name in voters} or down  # the others wait for these
    return min(down) if down and all(pod.is_outdated and not pod.deadline for pod in down.values()) else None


def is_removed(name: str, lists: Mapping[str, Sequence[Member]]) -> bool:
    """Whether a quorum has answered, and nobody lists this member. `lists` has each peer's answer."""
    is_listed = any(each.name == name for members in lists.values() for each in members)
    return bool(lists) and not is_listed and all(has_quorum(members, lists) for members in lists.values())


def may_be_added(name: str, lists: Mapping[str, Sequence[Member]]) -> bool:
    """Whether some peer has answered, and none lists this member, or another pod's that is still joining."""
    listed = [each for members in lists.values() for each in members]
    is_one_joining = any(each.is_learner and each.ordinal is not None for each in listed)
    return bool(listed) and not is_one_joining and all(each.name != name for each in listed)


def has_quorum(members: Sequence[Member], names: Collection[str]) -> bool:
    voters = _voters(members)
    return sum(each.name in names for each in voters) > len(voters) // 2


def _voters(members: Sequence[Member]) -> list[Member]:
    return [each for each in members if not each.is_learner]


def _is_down(view: View, name: str) -> bool:
    """Whether the member does not answer, and its pod is gone or not ready."""
    is_ready = name in view.pods and view.pods[name].is_ready
    return not is_ready and name not in view.answering


def _staying(view: View) -> set[str]:
    """Name the members that work and will go on. A surplus one does until it is removed."""
    ready = {name for name, pod in view.pods.items() if pod.is_ready and not pod.deadline}
    others = {each.name for each in view.members if each.ordinal is None or each.is_surplus(view.replicas)}
    return {name for name in ready | others if name in view.answering}


def _absent(view: View, present: Set[str]) -> str:
    names = {each.name for each in view.members} | view.pods.keys()
    return ", ".join(sorted(names - present)) or "more members to join"
