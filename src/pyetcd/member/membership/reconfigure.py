"""Checks requests to change the membership and puts them through the log.

A change is checked twice. This module uses the member's current view: whether a quorum is started and
connected before and after the change, and whether a learner has caught up. The second check runs at apply,
identically on every member (`store.cluster.changes.validate`). `--strict-reconfig-check=false` skips the
health checks. A member stays connected while its disk hangs, so a removal also asks the voters about their
disks.

The member list here may lag behind the cluster's. So an addition or removal that has passed waits for a
linearizable read, and is checked again if the list has changed by then. A refusal needs no read, so that a
cluster without a quorum gives etcd's errors at once.

Another change can still overtake a follower's on its way. So the leader drops a forwarded change that would
leave it without a connected quorum. Its client times out, as when raft drops one of two overlapping changes.

Only the leader knows a learner's progress, so other members forward promotions to it.

Texts and rules follow etcd's server/etcdserver/server.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence, Set
from contextlib import suppress
from functools import partial

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.peer.activity import PeerActivity, connected_since
from pyetcd.net.passwords import password_refusal
from pyetcd.net.urls import UrlError, parse_urls
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.retries import TOO_LATE
from pyetcd.raft import (
    AnyConfChange,
    ConfChange,
    ConfChangeType,
    Entry,
    EntryType,
    Message,
    Node,
    ProposalDropped,
)
from pyetcd.raft.codec import conf_change_of
from pyetcd.store.auth.caller import NOBODY, Caller
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.members import Member, new_member
from pyetcd.store.cluster.membership import Membership

RETRY_SECONDS = 0.05  # while there is no leader or no cluster version, or leadership is moving
HEALTH_SECONDS = 5.0  # a connection counts as healthy once it has lasted this long
READY_SHARE = 0.9  # of the leader's log that a learner must have
# etcd's metric labels for these failures differ from the texts that clients get.
_OWN_WORDS = {
    errors.MEMBER_NOT_FOUND.message: "membership: ID not found",
    errors.MEMBER_NOT_LEARNER.message: "membership: can only promote a learner member",
}

Asker = Callable[[], Caller]
"""Returns who asks for a change, or raises EtcdError if that client no longer has the right."""

Check = Callable[[], Awaitable[None]]
"""Raises EtcdError if a change would endanger the quorum of the members that are listed here."""

_log = logs.get("member")


def _this_member() -> Caller:
    return NOBODY


class Reconfiguration:
    """Carries out membership changes. Use it only on the loop. Each change returns the member list as of the
    moment it was applied here."""

    def __init__(
        self,
        config: ServerConfig,
        cluster: Membership,
        node: Node,
        connections: PeerActivity,
        clock: Callable[[], float],
        next_id: Callable[[], int],
        propose: Callable[[AnyConfChange, Caller], None],
        when_applied: Callable[[], Awaitable[None]],
        timed_out: Callable[[float], Exception],
        hung_voters: Callable[[], Awaitable[Set[int]]],
        read_barrier: Callable[[], Awaitable[None]],
    ) -> None:
        """`propose` may raise ProposalDropped. `timed_out(since)` returns the error for a proposal that was
        not applied in time. `hung_voters` finds the voters whose disks hang."""
        self._config = config
        self._cluster = cluster
        self._node = node
        self._connections = connections
        self._clock = clock
        self._next_id = next_id
        self._propose = propose
        self._when_applied = when_applied
        self._timed_out = timed_out
        self._hung_voters = hung_voters
        self._read_barrier = read_barrier
        self._waiting: dict[int, asyncio.Future[Sequence[Member]]] = {}
        self.promotions = 0
        self.failed_promotions: dict[str, int] = {}  # by reason

    # Client requests

    async def add(
        self, peer_urls: Sequence[str], is_learner: bool, unix_seconds: int, asker: Asker = _this_member
    ) -> tuple[Member, Sequence[Member]]:
        """Add a member, and return it and the member list. Its ID is derived from its URLs and the time."""
        _refuse_passwords(peer_urls)
        try:
            urls = [url.text for url in parse_urls(peer_urls)]
        except UrlError:
            raise errors.MEMBER_BAD_URLS from None
        while (member := new_member("", urls, "", unix_seconds, is_learner)).id in self._cluster.removed:
            unix_seconds += 1  # the same URLs were added and removed within this second
        return member, await self.add_member(member, asker)

    async def add_member(self, member: Member, asker: Asker = _this_member) -> Sequence[Member]:
        data = changes.add(self._next_id(), member, self._config.max_learners)
        return await self._change(data, asker, partial(self._check_add, member))

    async def remove(self, id: int, asker: Asker = _this_member) -> Sequence[Member]:
        return await self._change(changes.remove(self._next_id(), id), asker, partial(self._check_remove, id))

    async def update(
        self, id: int, peer_urls: Sequence[str], asker: Asker = _this_member
    ) -> Sequence[Member]:
        _refuse_passwords(peer_urls)
        try:
            parse_urls(peer_urls)  # etcd skips this check, and crashes when it applies a bad URL
        except UrlError:
            is_known = id in self._cluster.members
            raise (errors.MEMBER_BAD_URLS if is_known else errors.MEMBER_NOT_FOUND) from None
        return await self._change(changes.update(self._next_id(), id, peer_urls), asker)

    async def promote_here(self, id: int, asker: Asker = _this_member) -> Sequence[Member]:
        """Promote a learner. Raise NOT_LEADER if the request must go to the leader."""
        try:
            await self._check_promote(id)
            members = await self._change(changes.promote(self._next_id(), id), asker)
        except errors.NOT_LEADER:
            raise
        except EtcdError as error:
            reason = _OWN_WORDS.get(error.message, error.message)
            self.failed_promotions[reason] = self.failed_promotions.get(reason, 0) + 1
            raise
        self.promotions += 1
        return members

    async def promote_self(self) -> Sequence[Member]:
        """Promote this member by a proposal, which any leader takes. The caller checks that it is current."""
        return await self._change(changes.promote(self._next_id(), self._cluster.local_id), _this_member)

    def ready_learners(self) -> Sequence[int]:
        """Return the learners that `promote_here` would accept now, apart from shadows and replicas."""
        if not self._node.is_leader:
            return []
        if self._config.strict_reconfig_check and not self._cluster.can_promote():
            return []
        return [
            member.id
            for member in self._cluster.list()
            if member.is_learner and member.is_started and not member.stays_learner
            if self._share(member.id) >= READY_SHARE
        ]

    # Through the log

    def applied(self, request_id: int, error: EtcdError | None) -> None:
        """Wake the caller whose change has been applied, or was refused with `error` at that point."""
        waiter = self._waiting.pop(request_id, None)
        if waiter is None or waiter.done():
            return
        if error is not None:
            waiter.set_exception(error)
        else:
            waiter.set_result(self._cluster.list())

    def stop(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for waiter in waiting.values():
            if not waiter.done():
                waiter.set_exception(errors.STOPPED())

    async def _change(self, data: bytes, asker: Asker, check: Check | None = None) -> Sequence[Member]:
        change = conf_change_of(Entry(0, 0, EntryType.EntryConfChange, data))
        assert isinstance(change, ConfChange), "that is what was encoded"
        waiter: asyncio.Future[Sequence[Member]] = asyncio.get_running_loop().create_future()
        self._waiting[change.id] = waiter
        since = self._clock()
        is_proposed = False
        try:
            async with asyncio.timeout(self._config.request_timeout_seconds):
                checked: Sequence[Member] | None = None
                while not waiter.done():
                    if check is not None and self._config.strict_reconfig_check:
                        checked = await self._check_current_list(check, checked)
                    if self._proposed(change, asker()):
                        break
                    await asyncio.sleep(RETRY_SECONDS)
                is_proposed = True
                members = await waiter
        except TimeoutError:
            if not is_proposed:  # Go's client sends the change again after this error
                raise EtcdError(errors.DEADLINE_EXCEEDED_CODE, TOO_LATE) from None
            raise self._timed_out(since) from None
        finally:
            self._waiting.pop(change.id, None)
            if waiter.done() and not waiter.cancelled():
                waiter.exception()  # else asyncio would log one that came while a cancelled caller slept
        _log.info(
            "applied a configuration change through raft",
            {
                "local-member-id": f"{self._cluster.local_id:x}",
                "raft-conf-change": change.type.name,
                "raft-conf-change-node-id": f"{change.node_id:x}",
            },
        )
        return members

    def _proposed(self, change: AnyConfChange, caller: Caller) -> bool:
        # A new member refuses to join a cluster without a version. If the quorum needed that member, the
        # version could never be set.
        if self._cluster.version is None:
            return False
        try:
            self._propose(change, caller)
        except ProposalDropped:
            return False
        return True

    # Checks

    async def _check_current_list(self, check: Check, checked: Sequence[Member] | None) -> Sequence[Member]:
        """Return the cluster's current member list once it has passed `check`, as `checked` already has."""
        while True:
            if checked != self._cluster.list():
                checked = self._cluster.list()
                await check()
            with suppress(errors.LEADER_CHANGED):
                await self._read_barrier()
                if checked == self._cluster.list():
                    return self._cluster.list()

    def check_forwarded(self, message: Message) -> None:
        """Raise ProposalDropped if this member leads, and a proposed change would end its quorum.

        Raft takes a change only if all earlier ones are applied, so the list here is then the current one.
        """
        if not self._node.is_leader or not self._config.strict_reconfig_check:
            return
        for entry in message.entries:
            change = conf_change_of(entry) if entry.type else None
            if isinstance(change, ConfChange) and self._ends_quorum(change):
                _log.warn(
                    "dropped a forwarded change of members; reconfigure breaks active quorum",
                    {
                        "local-member-id": f"{self._cluster.local_id:x}",
                        "from": f"{message.from_:x}",
                        "raft-conf-change": change.type.name,
                        "raft-conf-change-node-id": f"{change.node_id:x}",
                    },
                )
                raise ProposalDropped

    def _ends_quorum(self, change: ConfChange) -> bool:
        id, voters = change.node_id, {voter.id for voter in self._cluster.voters()}
        if change.type is ConfChangeType.ConfChangeRemoveNode and id in voters and self._is_connected(id):
            voters.remove(id)
        elif change.type is ConfChangeType.ConfChangeAddNode and id not in voters and len(voters) > 1:
            voters.add(id)
        else:
            return False
        return sum(map(self._is_connected, voters)) < quorum_of(len(voters))

    async def _check_add(self, member: Member) -> None:
        voters = self._cluster.voters()
        fields = {"local-member-id": f"{self._cluster.local_id:x}", "requested-member-add": member.hex_id}
        if not member.is_learner and not self._cluster.can_add_voter():
            why = "rejecting member add request; not enough healthy members"
            raise _rejected(why, fields, errors.MEMBER_NOT_ENOUGH_STARTED)
        if len(voters) > 1 and self._connected(voters) < quorum_of(len(voters) + 1):
            why = (
                "rejecting member add request; local member has not been connected to majority peers, "
                "reconfigure breaks active quorum"
            )
            raise _rejected(why, fields, errors.UNHEALTHY)

    async def _check_remove(self, id: int) -> None:
        cluster = self._cluster
        found = cluster.members.get(id)
        if found is not None and found.is_learner:
            return
        local = f"{cluster.local_id:x}"
        if not cluster.can_remove_voter(id):
            why = "rejecting member remove request; not enough healthy members"
            fields = {"local-member-id": local, "requested-member-remove-id": f"{id:x}"}
            raise _rejected(why, fields, errors.MEMBER_NOT_ENOUGH_STARTED)
        hung: Set[int] = set()
        if self._is_connected(id):
            hung = await self._hung_voters()
        if not self._is_connected(id):  # which may have changed during the wait
            return  # the current quorum does not depend on it
        voters = cluster.voters()
        active = self._connected([voter for voter in voters if voter.id == id or voter.id not in hung])
        if active - 1 < quorum_of(len(voters) - 1):
            why = (
                "rejecting member remove request; local member has not been connected to all peers, "
                "reconfigure breaks active quorum"
            )
            fields = {"local-member-id": local, "requested-member-remove": f"{id:x}"}
            if hung:
                fields["members-with-hanging-disks"] = ",".join(f"{each:x}" for each in sorted(hung))
            raise _rejected(why, {**fields, "active-peers": active}, errors.UNHEALTHY)

    async def _check_promote(self, id: int) -> None:
        await self._when_applied()
        progress = self._node.progress()
        if self._node.id not in progress:  # not the leader, or a leader that was just removed
            raise errors.NOT_LEADER
        if id not in progress:
            raise errors.MEMBER_NOT_FOUND
        share = self._share(id)
        if share < READY_SHARE:
            _log.error(
                "rejecting promote learner: learner is not ready",
                {"learner-ready-percent": share, "ready-percent-threshold": READY_SHARE},
            )
            raise errors.LEARNER_NOT_READY
        if self._config.strict_reconfig_check and not self._cluster.can_promote():
            why = "rejecting member promote request; not enough healthy members"
            fields = {
                "local-member-id": f"{self._cluster.local_id:x}",
                "requested-member-remove-id": f"{id:x}",
            }
            raise _rejected(why, fields, errors.MEMBER_NOT_ENOUGH_STARTED)

    def _share(self, id: int) -> float:
        """Return the fraction of the leader's log that a member is known to have."""
        progress = self._node.progress()
        if id not in progress or self._node.id not in progress:  # a removed leader leads until it exits
            return 0.0
        # The leader's own disk may lag behind the others.
        return progress[id].match / max(1, *(each.match for each in progress.values()))

    def _is_connected(self, id: int) -> bool:
        return id == self._cluster.local_id or self._connections.active_since(id) is not None

    def _connected(self, members: Sequence[Member]) -> int:
        """Count the members that have been connected for HEALTH_SECONDS, including this one."""
        return connected_since(
            self._connections, self._clock() - HEALTH_SECONDS, self._cluster.local_id, members
        )


def _rejected(why: str, fields: Mapping[str, object], error: type[errors.KnownError]) -> errors.KnownError:
    _log.warn(why, {**fields, "error": error.message})
    return error()


def _refuse_passwords(peer_urls: Sequence[str]) -> None:
    if password_refusal("a peer URL", peer_urls):
        raise errors.MEMBER_BAD_URLS
