"""Encodes configuration changes and validates them against the current membership.

A change carries the member as JSON in its context. Every member validates the change when it applies it, and
reaches the same result. An invalid change is a no-op. The proposer recognizes its own change by `id`.

The learner limit is a setting that may differ between members, so a change carries the proposer's limit. A
change from a Go member has none. In that case the local limit applies, as in etcd.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from pyetcd.base.quorum import quorum_of
from pyetcd.net.urls import parse_urls
from pyetcd.proto import errors
from pyetcd.proto.raft_pb2 import ConfChange, ConfChangeType
from pyetcd.store.cluster.members import (
    BadMember,
    Member,
    from_json,
    learners_max_of,
    to_json,
    to_learner_json,
    to_promotion_json,
)

ADD = ConfChangeType.ConfChangeAddNode
REMOVE = ConfChangeType.ConfChangeRemoveNode
UPDATE = ConfChangeType.ConfChangeUpdateNode
ADD_LEARNER = ConfChangeType.ConfChangeAddLearnerNode


def add(request_id: int, member: Member, max_learners: int | None = None) -> bytes:
    """The entry data that adds a member, a learner or a voter."""
    if not member.is_learner:
        return _encode(request_id, ADD, member.id, to_json(member))
    context = to_json(member) if max_learners is None else to_learner_json(member, max_learners)
    return _encode(request_id, ADD_LEARNER, member.id, context)


def promote(request_id: int, member_id: int) -> bytes:
    return _encode(request_id, ADD, member_id, to_promotion_json(member_id))


def update(request_id: int, member_id: int, peer_urls: Collection[str]) -> bytes:
    """Changes the peer URLs. etcd stores the list as the client gave it."""
    return _encode(request_id, UPDATE, member_id, to_json(Member(member_id, tuple(peer_urls) or None)))


def remove(request_id: int, member_id: int) -> bytes:
    return _encode(request_id, REMOVE, member_id, None)


def bootstrap(member: Member) -> bytes:
    """Encode the entry that adds an initial member of a new cluster. It has no proposer."""
    return _encode(None, ADD, member.id, to_json(member))


def forced_promotion(member_id: int) -> bytes:
    """As `promote`, with no proposer."""
    return _encode(None, ADD, member_id, to_promotion_json(member_id))


def forced_removal(member_id: int) -> bytes:
    """As `remove`, with no proposer."""
    return _encode(None, REMOVE, member_id, None)


def _encode(request_id: int | None, kind: ConfChangeType, member_id: int, context: bytes | None) -> bytes:
    change = ConfChange(type=kind, node_id=member_id)
    if request_id is not None:
        change.id = request_id
    if context is not None:
        change.context = context
    return change.SerializeToString()


def member_of(change: ConfChange) -> tuple[Member, bool]:
    """Return the member in an add or update change, and whether the change is a promotion.

    Raise BadMember if the context is malformed or describes a different member.
    """
    member, is_promotion = from_json(change.context)
    if member.id != change.node_id:
        raise BadMember(f"the change names member {change.node_id:x}, but its context names {member.hex_id}")
    return member, is_promotion


def member_after(change: ConfChange, members: Mapping[int, Member]) -> Member:
    """Return the member as a valid add, promotion or update leaves it."""
    member, is_promotion = member_of(change)
    if change.type == UPDATE:
        return members[member.id]._replace(peer_urls=member.peer_urls)
    return members[member.id]._replace(is_learner=False) if is_promotion else member


def check_well_formed(change: ConfChange) -> None:
    """Raise BadMember or UrlError if the change is malformed, regardless of the current membership."""
    if change.type == REMOVE:
        return
    member, is_promotion = member_of(change)
    # Raft goes by the change's type and skips ID 0, whereas the membership goes by the context.
    is_learner = member.is_learner and not is_promotion
    if not member.id or (change.type != UPDATE and is_learner != (change.type == ADD_LEARNER)):
        raise BadMember(f"raft and the membership would disagree about member {member.hex_id}")
    if not is_promotion:
        parse_urls(member.peer_urls or ())


def validate(
    change: ConfChange, members: Mapping[int, Member], removed: Collection[int], max_learners: int
) -> None:
    """Raise EtcdError if the change cannot be applied now. `max_learners` applies if it carries no limit."""
    id = change.node_id
    if id in removed:
        raise errors.MEMBER_NOT_FOUND
    if change.type == REMOVE:
        if id not in members:
            raise errors.MEMBER_NOT_FOUND
        return
    if change.type not in (ADD, ADD_LEARNER, UPDATE):
        raise errors.EtcdError(errors.INVALID_ARGUMENT, f"unknown ConfChange type {change.type}")
    try:
        member, is_promotion = member_of(change)
    except BadMember as error:
        raise errors.EtcdError(errors.INVALID_ARGUMENT, f"malformed configuration change: {error}") from None
    if change.type == UPDATE:
        if id not in members:
            raise errors.MEMBER_NOT_FOUND
        _check_peer_urls(member, (other for other in members.values() if other.id != id))
    elif is_promotion:
        if id not in members:
            raise errors.MEMBER_NOT_FOUND
        if not members[id].is_learner:
            raise errors.MEMBER_NOT_LEARNER
    else:
        if id in members:
            raise errors.MEMBER_EXISTS
        _check_peer_urls(member, members.values())
        if member.is_learner and change.type == ADD_LEARNER:
            proposed_max = learners_max_of(change.context)
            check_learners(
                members.values(), max_learners if proposed_max is None else proposed_max, one_more=True
            )


def check_learners(members: Collection[Member], max_learners: int, *, one_more: bool = False) -> None:
    """Raise TOO_MANY_LEARNERS if the learners, plus one if `one_more` is set, exceed the limit."""
    learners = sum(member.is_learner for member in members)
    if learners + one_more > max_learners:
        raise errors.TOO_MANY_LEARNERS


def _check_peer_urls(member: Member, others: Iterable[Member]) -> None:
    taken = {url for other in others for url in other.peer_urls or ()}
    if not taken.isdisjoint(member.peer_urls or ()):
        raise errors.PEER_URL_EXISTS


def can_add_voter(voters: Collection[Member]) -> bool:
    """Whether started voters still form a quorum after adding an unstarted one. A lone member may grow."""
    started = sum(member.is_started for member in voters)
    size = len(voters) + 1
    return (started == 1 and size == 2) or started >= quorum_of(size)


def can_remove_voter(voters: Collection[Member], id: int) -> bool:
    """Whether the started voters still form a quorum without this one."""
    left = [member for member in voters if member.id != id]
    return sum(member.is_started for member in left) >= quorum_of(len(left))


def can_promote(voters: Collection[Member]) -> bool:
    """Whether the started voters form a quorum once a started learner becomes a voter."""
    started = sum(member.is_started for member in voters) + 1
    return started >= quorum_of(len(voters) + 1)
