"""The leader's side of healing: it gives a new ID to a member that asks, and promotes it.

A replacement has these steps, and `decisions` is asked before each that changes anything:

1. A linearizable read shows that this member leads a quorum.
2. The other voters compute their hashes. Go members do so only while the alarm CORRUPT stops them anyway.
3. The applicant confirms its request, and durably gives up its old ID.
4. The old ID is removed.
5. A learner is added with the same peer URLs. Its ID (`store.cluster.replacement_ids`) says whether it is
   meant to vote.

Nothing is stored between the steps but the member list. If the leader dies, the applicant asks the next.
After step 4 that one takes it for a newcomer, for which root may have to vouch (`decisions.unvouched`).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Set
from contextlib import suppress

from pyetcd.base.quorum.verdict import agreeing_with
from pyetcd.member.integrity.corruption import UNREADABLE
from pyetcd.member.integrity.peer_hashes import FromGo
from pyetcd.member.leadership.succession import Candidate, choose_successor
from pyetcd.member.member import Member
from pyetcd.member.membership.auto_promote import promote_learners
from pyetcd.member.membership.reconfigure import HEALTH_SECONDS
from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.etcd_calls import Requests
from pyetcd.member.peer.port import Response
from pyetcd.member.peer.protocol import AUTOPILOT
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.server.autopilot import decisions, id_requests
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.server.autopilot.logbook import Action, Logbook
from pyetcd.store.cluster.claim import Applicant
from pyetcd.store.cluster.members import Member as Listed
from pyetcd.store.cluster.members import member_id
from pyetcd.store.cluster.replacement_ids import is_meant_to_vote, replacement_id, replacement_ids

REST_SECONDS = 1.0  # after a failed attempt, and three times its duration, because hashing is work
LEADING_SECONDS = 10.0  # between two attempts to take the leadership
ADDITIONS_MAX = 3  # for one applicant within ADDITIONS_SECONDS
ADDITIONS_SECONDS = 600.0
WORKING = "the leader is checking the other members"


class _Objection(Exception):
    """A replacement cannot go on. The text says what the applicant waits for."""


class Replacing:
    """Answers requests for a new ID, and promotes learners, also for `--auto-promote-learners`."""

    def __init__(
        self,
        member: Member,
        requests: Requests,
        logbook: Logbook,
        clock: Callable[[], float],
        unix: Callable[[], float],
    ) -> None:
        self._member = member
        self._node = member.consensus.node
        self._cluster = member.cluster
        self._requests = requests
        self._logbook = logbook
        self._clock = clock
        self._unix = unix
        self._is_busy = False
        self._next_attempt_at = clock()
        self._may_lead_at = self._next_attempt_at
        self._last_outcome = WORKING
        self._additions: deque[tuple[float, tuple[str, ...]]] = deque(maxlen=100)  # time and peer URLs
        self._taken_back: set[int] = set()  # the learners that this member has removed as abandoned
        self._committed = 0  # the commit index at the last check for learners
        self._promotes_all = member.config.autopilot_may("auto-promote-learners")
        is_secure = all(url.is_secure for url in member.config.listen_peer_urls)
        self._peers_are_certified = is_secure and member.config.peer_tls.requires_certificates
        # Whom this member has removed and not yet added again, and how many IDs were removed by then.
        self._unfinished: tuple[Listed, int] | None = None

    def chores(self) -> Iterator[Coroutine[None, None, None]]:
        """Yield the background tasks that promote ready learners and remove abandoned ones."""
        if self._member.config.autopilot or self._promotes_all:
            yield promote_learners(self._ready_learners, self._promote, self._is_fit)
        if self._member.config.autopilot:
            yield self._remove_abandoned()

    async def answer(self, id_request: IdRequest) -> Response:
        """Say what the applicant waits for, and start its replacement if nothing speaks against it."""
        why = self._objection(id_request.applicant, self._connected())
        if not self._node.is_leader:
            if not why and await self._lead_if_needed():
                return id_requests.text(id_requests.OK, "a member that can heal it is taking the leadership")
            return id_requests.text(id_requests.NOT_LEADER, why or "no member that runs the autopilot leads")
        if not why and not self._is_busy and self._clock() >= self._next_attempt_at:
            self._is_busy = True
            self._member.background.spawn(self._attempt(id_request))
        return id_requests.text(id_requests.OK, why or self._last_outcome)

    async def _lead_if_needed(self) -> bool:
        """Return whether the leader cannot heal, as Go's or a damaged one. If so, move the leadership."""
        member = self._member
        node = self._node
        leader = self._cluster.members.get(node.lead)
        if leader is None or not leader.peer_urls or member.is_learner:
            return False
        status, _ = await id_requests.ask(self._requests, member.calls.urls_of(leader)[0], "GET", AUTOPILOT)
        is_needed = status in id_requests.WITHOUT_AUTOPILOT and node.lead == leader.id
        if is_needed and self._clock() >= self._may_lead_at:
            self._may_lead_at = self._clock() + LEADING_SECONDS
            healer = await self._choose_healer()
            if node.lead != leader.id:
                return False
            node.transfer_leader(healer)
            member.turn.soon()
            wish = "for the leadership" if healer == member.id else f"to hand the leadership to {healer:x}"
            sentence = f"asked {leader.hex_id} {wish}, because it cannot heal a member"
            self._logbook.note(Action.MOVE_LEADER, sentence)
        return is_needed

    async def _choose_healer(self) -> int:
        """Return this member's ID, or that of a follower of higher priority which can heal too."""
        priority_of = self._member.succession.priority_of
        own = Candidate(self._node.id, priority_of(self._node.id))
        followers = self._connected() - {self._node.lead}
        higher = [
            voter
            for voter in self._cluster.voters()
            if voter.id in followers and priority_of(voter.id) > own.priority
        ]
        others = await asyncio.gather(*map(self._as_healer, higher))
        return choose_successor([own, *others])

    async def _as_healer(self, voter: Listed) -> Candidate:
        """Describe a voter. It counts as healthy if it is fit to lead, and runs the autopilot."""
        seconds = id_requests.ANSWER_SECONDS / 4  # the applicant is waiting
        can_heal = False
        if voter.peer_urls and not await self._member.calls.why_unfit_to_lead(voter, seconds):
            url = self._member.calls.urls_of(voter)[0]
            status, _ = await id_requests.ask(self._requests, url, "GET", AUTOPILOT, seconds=seconds)
            can_heal = status == id_requests.OK
        return Candidate(voter.id, self._member.succession.priority_of(voter.id), can_heal)

    # Observations

    def _connected(self) -> set[int]:
        """Return the IDs of this member, and of those that have been connected for a while."""
        cutoff = self._clock() - HEALTH_SECONDS
        connected = set()
        for id in self._cluster.members:
            since = self._member.transport.active_since(id)
            if id == self._node.id or (since is not None and since < cutoff):
                connected.add(id)
        return connected

    def _members_with_entry(self, index: int) -> set[int]:
        """Return the connected members that have acknowledged an entry. Only a leader knows of any."""
        return {id for id, each in self._node.progress().items() if each.match >= index} & self._connected()

    async def _agreeing_voters(self, without: int) -> set[int]:
        """Return the voters that are connected and up to date, and have this member's hash."""
        await self._member.read_barrier()
        index = self._member.applied_index
        own, survey = self._node.id, self._member.corruption
        voters = survey.voters - {without}
        from_go = FromGo.COMPUTED if self._member.alarms.corrupt else FromGo.NOTHING
        agreeing = agreeing_with(own, await survey.hashes_of(voters & self._connected(), from_go))
        if from_go is FromGo.NOTHING and survey.go_voters:  # they count unless a cached hash differs
            cached = await survey.previous_compaction_hashes()
            agreeing |= survey.go_voters - (cached.keys() - agreeing_with(own, cached))
        return voters & agreeing & self._members_with_entry(index)

    def _objection(self, applicant: Applicant, healthy: Set[int]) -> str:
        """Return why the applicant may not be replaced now, or an empty string."""
        since = self._clock() - ADDITIONS_SECONDS
        recent = [urls for added_at, urls in self._additions if added_at > since]
        if recent.count(applicant.peer_urls) >= ADDITIONS_MAX:
            return f"it has been healed {ADDITIONS_MAX} times within {ADDITIONS_SECONDS / 60:.0f} minutes"
        cluster = self._cluster
        config = self._member.config
        return (
            decisions.stranger(applicant, cluster.cluster_id, config.initial_cluster_token)
            or decisions.unwanted(applicant, cluster.list(), cluster.removed, self._taken_back)
            or (decisions.unvouched(applicant, self._vouched_for()) if self._needs_root() else "")
            or decisions.objection(applicant, cluster.list(), healthy, config.max_learners)
        )

    def _needs_root(self) -> bool:
        """Return whether only root may add a newcomer."""
        return self._member.auth.enabled and not self._peers_are_certified

    def _vouched_for(self) -> list[Listed]:
        """Return the members, and one whose replacement is unfinished, unless a removal has followed."""
        members = list(self._cluster.list())
        if self._unfinished is not None:
            old, removals = self._unfinished
            if removals == len(self._cluster.removed):
                members.append(old)
        return members

    # Replacing

    async def _attempt(self, id_request: IdRequest) -> None:
        """Try a replacement once, and keep the outcome for the answer to the next request."""
        began = self._clock()
        try:
            await self._replace(id_request)
            self._last_outcome = WORKING
        except EtcdError as error:
            self._last_outcome = error.message
        except (_Objection, *UNREADABLE) as error:
            self._last_outcome = str(error)
        finally:
            self._is_busy = False
            self._next_attempt_at = self._clock() + REST_SECONDS + 3 * min(self._clock() - began, 10.0)

    async def _replace(self, id_request: IdRequest) -> None:
        """Take the steps that the module's docstring lists. Raise _Objection if one is not safe."""
        applicant = id_request.applicant
        changes = self._member.reconfiguration
        await self._member.read_barrier()
        old = applicant.among(self._cluster.list())
        known = applicant.among(self._vouched_for())
        urls = applicant.peer_urls if known is None else known.peer_urls or ()
        healthy = await self._agreeing_voters(without=0 if old is None else old.id)
        self._check_still_safe(applicant, healthy, listed_as=old)
        if not await id_requests.is_confirmed(self._requests, urls, id_request):
            raise _Objection(f"the leader does not reach this member at {', '.join(urls)}")
        if old is not None:
            self._check_still_safe(applicant, healthy, listed_as=old)
            await changes.remove(old.id)
            self._unfinished = (old, len(self._cluster.removed))
            sentence = f"removed member {old.hex_id} ({applicant.name}), because it has no usable data"
            self._logbook.note(Action.REMOVE, sentence)
            applicant = applicant.giving_up(old)
        self._check_still_safe(applicant, healthy, listed_as=None)
        new = Listed(self._new_id(applicant), urls, is_learner=True)
        await changes.add_member(new)
        self._unfinished = None
        self._additions.append((self._clock(), applicant.peer_urls))
        sentence = f"added {applicant.name} as learner {new.hex_id}, because it asked to join"
        self._logbook.note(Action.ADD, sentence)

    def _check_still_safe(self, applicant: Applicant, healthy: Set[int], listed_as: Listed | None) -> None:
        """Raise _Objection unless this member leads, lists the applicant as expected, and may replace it."""
        if not self._node.is_leader or applicant.among(self._cluster.list()) != listed_as:
            raise _Objection("the cluster has changed meanwhile")
        why = self._objection(applicant, healthy & self._connected())
        if why:
            raise _Objection(why)

    def _new_id(self, applicant: Applicant) -> int:
        """Derive an ID that the cluster has never used from the one that the applicant has given up."""
        former = applicant.given_up or member_id(applicant.peer_urls, "", int(self._unix()))
        while replacement_ids(former) & {*self._cluster.removed, *self._cluster.members}:
            former = replacement_id(former, False)
        return replacement_id(former, applicant.was_voter or self._promotes_all)

    async def _remove_abandoned(self) -> None:
        """Keep removing the learners that the autopilot has added, and that never start."""
        heard: dict[int, float] = {}  # when each learner that is away was last connected
        while True:
            await asyncio.sleep(REST_SECONDS)
            now = self._clock()
            active_since = self._member.transport.active_since
            away = [each for each in self._cluster.learners() if active_since(each.id) is None]
            heard = {each.id: heard.get(each.id, now) for each in away}
            for each in away:
                if not decisions.is_abandoned(each, now - heard[each.id]):
                    continue
                with suppress(EtcdError):  # tried again
                    if not await self._lead_if_needed() and self._node.is_leader:
                        await self._member.reconfiguration.remove(each.id)
                        self._taken_back.add(each.id)
                        sentence = f"removed the learner {each.hex_id}, because it has never started"
                        self._logbook.note(Action.REMOVE, sentence)

    # Promoting

    def _ready_learners(self) -> list[int]:
        """Return the learners to promote. They have all that was committed at the previous call."""
        index = self._committed
        self._committed = self._node.committed_index
        learners = self._member.reconfiguration.ready_learners()
        ready = [id for id in learners if id in self._members_with_entry(index)]
        return [id for id in ready if self._promotes_all or is_meant_to_vote(id)]

    async def _is_fit(self, id: int) -> bool:
        """Ask a learner whether it has applied its log and fits its quota. Raft's progress shows neither."""
        learner = self._cluster.members.get(id)
        if learner is None:
            return False
        why = await id_requests.why_unfit(self._requests, self._member.calls.urls_of(learner))
        if why:
            self._logbook.note_lasting(Action.WAIT, f"waiting to promote the learner {id:x}: {why}")
        return not why

    async def answer_fitness(self) -> Response:
        """Answer the leader's `_is_fit` for this member."""
        try:
            await self._member.check_fit_to_vote()
        except EtcdError as error:
            return id_requests.text(id_requests.TOO_EARLY, error.message)
        return id_requests.text(id_requests.OK, "it may vote")

    async def _promote(self, id: int) -> None:
        """Promote a learner, after checking that both it and a quorum respond.

        A quorum that answers now, and a learner that does, are a quorum afterwards.
        """
        member = self._member
        await member.read_barrier()
        if id not in self._cluster.members:
            raise errors.MEMBER_NOT_FOUND
        try:
            await member.calls.version_of(self._cluster.members[id], id_requests.ANSWER_SECONDS)
        except CallFailed:
            raise errors.LEARNER_NOT_READY from None
        await member.reconfiguration.promote_here(id)
        self._logbook.note(Action.PROMOTE, f"promoted the learner {id:x}, because it has caught up")
