"""Keeps this member apart from the members of another incarnation of its cluster (`cluster.incarnation`).

Without it, a member that missed a restore would return with the higher term, and replicate its old data over
the restored data. Rules that hold here:

* Each request to a peer names this member's incarnation. A request that names a conflicting one is refused.
* A member ends if the voters that it has just refused leave it no quorum. It records nothing, so it starts
  again once the operator has finished a restore on the other machines.
* So does a founder whose cluster is smaller than the number of unlisted members that it refuses. It was the
  first member of their cluster, and has begun again alone.
* A request of a peer that was restored alike, and has not served, tells a restored member that its ID is new.
* A founder whom nobody has answered yet ends at the first such voter, because it has nothing to defend.
* A member that has missed the birth, or has data of Go etcd, learns its incarnation from the peers that list
  it as published. If all peers could know one and none does, it takes the origin `ADOPTED`.
* Until then, it asks at each start whether its peers remember it (`check_remembered`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Final

from pyetcd import logs
from pyetcd.cluster.datadir import FalseFounding, OtherIncarnation
from pyetcd.cluster.identity import read_identity, write_identity
from pyetcd.cluster.incarnation import ADOPTED, FOUNDED, RESTORED, UNKNOWN, Incarnation, parse_incarnation
from pyetcd.cluster.membership import Membership
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.peer.calls import CLUSTER_ID, INCARNATION, Calls, has_served
from pyetcd.peer.headers import header, parse_id
from pyetcd.peer.port import Response
from pyetcd.peer.replies import TEXT
from pyetcd.peer.wire import PeerWire

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest

RECENT_SECONDS: Final = 1.0  # a running peer dials again ten times a second
WARN_SECONDS: Final = 10.0
LEARN_SECONDS: Final = 0.25
LEARN_SECONDS_MAX: Final = 10.0
HEARD_MAX: Final = 100  # senders
REFUSAL: Final = (
    b"the cluster has been restored or founded again, and one of these two members has missed that"
)

_log = logs.get("member")


class IncarnationGuard:
    """Call `begin` once the store is loaded. `reconnect` ends the streams with a peer."""

    def __init__(
        self,
        opened: Opened,
        wire: PeerWire,
        clock: Callable[[], float],
        spawn: Callable[[Coroutine[None, None, None]], None],
        reconnect: Callable[[int], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._opened = opened
        self.identity = opened.identity
        self._wire = wire
        self._clock = clock
        self._spawn = spawn
        self._reconnect = reconnect
        self._on_failure = on_failure
        self._heard: dict[int, tuple[Incarnation, float]] = {}  # the latest request of each member
        self._warned_at = clock() - WARN_SECONDS

    @property
    def incarnation(self) -> Incarnation:
        return self.identity.incarnation

    def begin(self, revision: int) -> None:
        is_unread = self.incarnation.origin == RESTORED
        self._become(Incarnation(FOUNDED + revision) if is_unread else self.incarnation)

    def record(self) -> None:
        """Make the identity durable. Raises OSError."""
        files, place, identity = self._opened.files, self._opened.place, self.identity
        if read_identity(files, place) != identity:
            write_identity(files, place, identity)

    def _become(self, incarnation: Incarnation) -> None:
        self.identity = self.identity._replace(incarnation=incarnation)
        self._wire.headers = ((INCARNATION, incarnation.text),) if incarnation.origin else ()

    # Completing the incarnation

    def first_published(self, entry_data: bytes) -> None:
        """Handle the entry that publishes the cluster's first member."""
        if self.incarnation.origin and not self.incarnation.is_complete:
            self._complete(self.incarnation.born_by(entry_data))

    async def learn(self) -> None:
        """Ask the peers until the incarnation is complete. Call it once this member has published itself."""
        cluster, id, seconds = self._opened.cluster, self.identity.member_id, LEARN_SECONDS
        while not self.incarnation.is_complete:
            others = [member for member in cluster.list() if member.id != id]
            told = await Calls(self._wire).lists_of(others, RECENT_SECONDS)
            lists = [info for info in told.values() if info.id == cluster.cluster_id]
            leader = cluster.members.get(self._opened.node.lead)
            is_led = leader is not None and (leader.id == id or bool(told.keys() & (leader.peer_urls or ())))
            known = [info.incarnation for info in lists if info.incarnation.origin and has_served([info], id)]
            best = max(known, default=UNKNOWN)
            is_undisputed = not any(map(best.conflicts_with, [self.incarnation, *known]))
            could_know = [info for info in lists if info.token_hash and info.incarnation == UNKNOWN]
            if self.incarnation == UNKNOWN and len(could_know) == len(others):
                self._complete(Incarnation(ADOPTED))
            elif is_led and is_undisputed and best > self.incarnation:
                self._complete(best)
            else:
                await asyncio.sleep(seconds := min(2 * seconds, LEARN_SECONDS_MAX))

    def _complete(self, incarnation: Incarnation) -> None:
        self._become(incarnation)
        self._spawn(self._record_aside())
        for id in list(self._opened.cluster.members):
            # Its streams date from before. So do the requests for them that are still on their way to it.
            if id not in self._heard or incarnation.conflicts_with(self._heard[id][0]):
                self._reconnect(id)

    async def _record_aside(self) -> None:
        try:
            await asyncio.get_running_loop().run_in_executor(self._opened.executor, self.record)
        except OSError as error:  # the next start learns it again
            _log.warn("failed to record the cluster's incarnation", {"error": error})

    async def check_remembered(self) -> None:
        """Raise OtherIncarnation if this member has served, and a quorum of its peers has no record of that.

        Any quorum has a member with the committed entry that published this one.
        """
        cluster, id = self._opened.cluster, self.identity.member_id
        if self.incarnation.origin or id not in cluster.members or not cluster.members[id].client_urls:
            return
        others = [voter for voter in cluster.voters() if voter.id != id]
        lists = (await Calls(self._wire).lists_of(others, RECENT_SECONDS)).values()
        anew = [info for info in lists if info.id == cluster.cluster_id and info.incarnation.origin]
        count = sum(any(each.id == id and not each.client_urls for each in info.members) for info in anew)
        if count > len(cluster.voters()) // 2:
            why = f"member {id:x} has served, but not in its peers' cluster, which has the same ID and was"
            raise OtherIncarnation(f"{why} {anew[0].incarnation.description}", self._opened.place)

    # Requests of peers

    def refusal(self, request: HttpRequest) -> Response | None:
        """Return the response that refuses a request, or None if it may be served."""
        cluster, headers = self._opened.cluster, request.headers
        theirs = parse_incarnation(header(headers, INCARNATION.lower()))
        if parse_id(header(headers, CLUSTER_ID.lower())) not in (None, cluster.cluster_id):
            return None  # etcd's own check refuses it
        sender = parse_id(header(headers, "x-server-from")) or 0
        if sender in cluster.removed:
            # It would exit as a removed member. Only a forced restore may do that to another incarnation.
            is_meant = self.incarnation.is_restored and sender in self.identity.forced_out
            return (412, TEXT, REFUSAL) if self.incarnation.conflicts_with(theirs) and not is_meant else None
        ids = _listed_as(cluster, sender, header(headers, "x-peerurls").split(","))
        if len(self._heard) >= HEARD_MAX:
            self._heard.clear()
        for id in ids or ([sender] if sender else []):
            self._heard[id] = theirs, self._clock()
        if not self.incarnation.conflicts_with(theirs):
            amnesia = self._opened.amnesia
            if amnesia.is_unknown and ids and theirs.is_restored and theirs == self.incarnation:
                amnesia.told(has_served=False)  # this member may be unable to dial it and ask
            return None
        if sender and sender not in self.identity.forced_out:  # its removal may not be applied yet
            self._judge(sender, theirs)
        return 412, TEXT, REFUSAL

    def _judge(self, sender: int, theirs: Incarnation) -> None:
        own, now, voters = self.incarnation, self._clock(), self._opened.cluster.voters()
        conflict = (
            f"this member's cluster was {own.description}, but member {sender:x} belongs to one with the "
            f"same ID that was {theirs.description}"
        )
        refused = {
            id
            for id, (each, at) in self._heard.items()
            if own.conflicts_with(each) and now - at < RECENT_SECONDS
        }
        count = sum(voter.id in refused for voter in voters)
        is_outnumbered = not own.is_restored and 0 < len(voters) < len(
            refused - self._opened.cluster.members.keys()
        )
        if count and self._opened.amnesia.is_unknown and not own.is_restored:
            self._on_failure(FalseFounding(f"theirs was {theirs.description}", self._opened.place))
        elif is_outnumbered or (count and len(voters) - count <= len(voters) // 2):
            self._on_failure(OtherIncarnation(conflict, self._opened.place))
        elif now - self._warned_at >= WARN_SECONDS:
            self._warned_at = now
            _log.warn("refusing a member of another incarnation of this cluster", {"error": conflict})


def _listed_as(cluster: Membership, sender: int, urls: list[str]) -> list[int]:
    """Return the members that a sender may be. Another incarnation may have replaced its ID."""
    at_its_urls = (
        each for each in cluster.list() if each.is_started and set(urls) & set(each.peer_urls or ())
    )
    return [sender] if sender in cluster.members else [each.id for each in at_its_urls]
