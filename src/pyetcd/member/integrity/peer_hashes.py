"""Collects the members' hashes for the corruption checks, the autopilot and a shadow.

Hashes are comparable only at one revision and one compact revision. So a result leaves out the members that
are elsewhere, or do not answer. Collecting may raise EtcdError, or one of `corruption.UNREADABLE`.

Asked for the revision of a compaction, a member answers with the hash that it has cached, which says nothing
about its present data. So if that revision is the latest, it is asked for revision 0, which it always hashes.

A Go member answers nothing while it computes a hash, so it is spared:

* Each request first goes to a path that only pyetcd serves. So it does no harm if the peer has been rolled
  back to Go etcd a moment ago.
* A Go member caches the hashes of its last compactions until it restarts. If it lacks that of the latest, it
  computes it. If it lacks an earlier one, it only answers "compacted". So just the earlier ones are free.
* If the operator has asked for a check, Go members hash one after the other, as they do for a Go peer.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.base.quorum.verdict import Verdict, agreeing_with, differ, judge
from pyetcd.member.peer.answers import CallFailed, NotPyetcd, OtherCluster, PeerHash
from pyetcd.member.peer.calls import Calls
from pyetcd.net.urls import Url, UrlError, parse_url
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.mvcc.hash import KeyValueHash

AGAIN_SECONDS = 1.0  # delay before a mismatch is checked again
REFUSAL_SECONDS = 0.02  # peers that have not refused by then are hashing, so a starting member does too
APPLYING_SECONDS = 0.2  # for the others to reach a revision of this member
HASHING_SECONDS = 60.0  # for a database of up to `HASHING_BYTES`, and in proportion for a larger one
HASHING_BYTES = 2 << 30  # the default quota
ANSWER_SECONDS = 2.0  # for a request that needs no hashing
# The outcome for a member that has a revision which current voters lack. It is judged and logged beside the
# hashes, and equals none of them.
AHEAD_OF_CLUSTER = "ahead of the cluster"

_log = logs.get("member")

Fields = dict[str, object]
Collect = Callable[[], Awaitable[Mapping[int, Hashable]]]


class FromGo(Enum):
    """What a Go member may be asked for."""

    NOTHING = auto()
    CACHED = auto()  # only for the revision of `previous_compaction`
    COMPUTED = auto()


class PeerAnswer(NamedTuple):
    """A peer's hash, or the error that the request for it ended in."""

    member: Member
    hash: PeerHash | None
    error: Exception | None = None


class Holding(NamedTuple):
    """All that a member has. Members that have applied the same entries hold the same."""

    revision: int
    compact_revision: int
    hash: int

    @property
    def position(self) -> tuple[int, int]:
        """Hashes are comparable only at the same one."""
        return self.revision, self.compact_revision


class HashPoll:
    """One member's view of the hashes. Use it only on the loop."""

    def __init__(
        self,
        cluster: Membership,
        calls: Calls,
        hash_kv: Callable[[int], Awaitable[KeyValueHash]],
        revision: Callable[[], int],
        hashes: Callable[[], Iterable[KeyValueHash]],
        timeout_seconds: float,
        size_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """`hash_kv` hashes this member's store at a revision (0 for the latest). `hashes` returns the cached
        hashes of compactions, and `timeout_seconds` applies to a request for one of those. `size_bytes`
        returns the size of the database."""
        self.is_late = False  # this member has started without having passed the initial check
        self.go_ids: set[int] = set()  # those that have answered their latest request as Go etcd does
        self._cluster = cluster
        self._calls = calls
        self._hash_kv = hash_kv
        self._revision = revision
        self._hashes = hashes
        self._timeout_seconds = timeout_seconds
        self._size_bytes = size_bytes
        self._go_hashing = asyncio.Lock()

    @property
    def voters(self) -> set[int]:
        return {voter.id for voter in self._cluster.voters()}

    @property
    def go_voters(self) -> set[int]:
        return self.go_ids & self.voters

    @property
    def _id(self) -> str:
        return f"{self._cluster.local_id:x}"

    @property
    def _hashing_seconds(self) -> float:
        """The time that a peer gets for a hash. It may have to read its whole database from the disk."""
        return HASHING_SECONDS * max(1.0, self._size_bytes() / HASHING_BYTES)

    async def verdict(self, collect: Collect) -> Verdict:
        """Collect hashes, and judge them. If they differ, only a second collection counts."""
        hashes = await collect()
        if differ(hashes):
            await asyncio.sleep(AGAIN_SECONDS)
            hashes = await collect()
        return judge(hashes, self.voters)

    # At this member's revision

    async def hashes_at(
        self, revision: int, timeout_seconds: float, from_go: FromGo
    ) -> tuple[dict[int, int], Sequence[PeerAnswer]]:
        """Return the comparable hashes by member ID, or none if no peer has one, and the peers' answers."""
        asking = asyncio.create_task(self.ask_all(revision, timeout_seconds, from_go))
        own = hashing = None
        try:
            await asyncio.wait([asking], timeout=None if self.is_late else REFUSAL_SECONDS)
            if not asking.done() or any(answer.hash is not None for answer in asking.result()):
                hashing = asyncio.ensure_future(self._own_hash(revision))
            answers = await asking
            # If no peer has answered in time, the rest of a large database would be read in vain.
            if hashing is not None and (hashing.done() or any(answer.hash for answer in answers)):
                with suppress(errors.COMPACTED):  # compacted meanwhile, so nothing is left to compare
                    own = await hashing
        finally:
            asking.cancel()
            if hashing is not None:
                hashing.cancel()
            del hashing  # it may hold an error, whose traceback holds this frame
        if own is not None:
            answers = await asyncio.gather(
                *(self.uncached(own, each, timeout_seconds, from_go) for each in answers)
            )
        comparable = [answer for answer in answers if self._is_comparable(own, answer)]
        hashes = {answer.member.id: answer.hash.hash for answer in comparable if answer.hash}
        if own is None or not hashes:
            return {}, answers
        # A hash that was kept from a compaction covers more history, so it confirms a peer's equal hash.
        for answer in answers:
            kept = answer.hash
            if kept and kept.compact_revision < own.compact_revision and kept.hash in hashes.values():
                hashes[answer.member.id] = kept.hash
        return {self._cluster.local_id: own.hash, **hashes}, answers

    async def _own_hash(self, revision: int) -> KeyValueHash:
        """Hash this member's data. The latest revision is hashed anew even if a compaction has cached it."""
        is_cached = any(kept.revision == revision for kept in self._hashes())
        return await self._hash_kv(0 if is_cached and revision == self._revision() else revision)

    async def uncached(
        self, own: KeyValueHash, answer: PeerAnswer, timeout_seconds: float, from_go: FromGo
    ) -> PeerAnswer:
        """Return a peer's answer, or a fresh one if it has given the cached hash of its latest revision."""
        theirs = answer.hash
        if (
            theirs is not None
            and theirs.compact_revision < own.compact_revision == own.revision == theirs.revision
        ):
            fresh = await self._ask(answer.member, 0, timeout_seconds, from_go)
            if fresh.hash is not None and fresh.hash.hash_revision == own.revision:
                return fresh
        return answer

    def _is_comparable(self, own: KeyValueHash | None, answer: PeerAnswer) -> bool:
        """Return whether a peer's hash proves either agreement or a difference. Log any difference."""
        theirs = answer.hash
        if theirs is None:
            self._tell_why_not(answer)
        if theirs is None or own is None:
            return False
        if own.hash == theirs.hash:
            return True
        fields: Fields = {
            "local-member-id": self._id,
            "local-member-revision": own.revision,
            "local-member-compact-revision": own.compact_revision,
            "local-member-hash": own.hash,
            **_peer_log_fields(answer.member),
            "remote-peer-revision": theirs.revision,
            "remote-peer-compact-revision": theirs.compact_revision,
            "remote-peer-hash": theirs.hash,
        }
        if own.compact_revision != theirs.compact_revision:
            _log.warn("found different compact revision values from remote peer", fields)
            return False
        if not own.certain:
            _log.info("found different hash values, but no key exists; not counted as corruption", fields)
            return False
        _log.warn("found different hash values from remote peer", fields)
        return True

    def _tell_why_not(self, answer: PeerAnswer) -> None:
        reasons = {
            errors.FUTURE_REVISION: "cannot fetch hash from slow remote peer",
            errors.COMPACTED: "cannot fetch hash from remote peer; local member is behind",
            OtherCluster: "cluster ID mismatch",
        }
        for kind, reason in reasons.items():
            if isinstance(answer.error, kind):
                fields: Fields = {"local-member-id": self._id, **_peer_log_fields(answer.member)}
                _log.warn(reason, {**fields, "local-member-revision": self._revision()})

    async def present_hashes(self) -> Mapping[int, Hashable]:
        """Return the comparable hashes at this member's revision, which a current peer must have too."""
        local, revision = self._cluster.local_id, self._revision()
        current = await self._current_voters()
        hashes, answers = await self.hashes_at(revision, self._hashing_seconds, FromGo.NOTHING)
        behind = {each.member.id for each in answers if isinstance(each.error, errors.FUTURE_REVISION)}
        if not self._leave_no_quorum(len(behind & current)):
            return hashes
        earlier = await self._hashes_behind(behind & current)
        # Any other voter may have reached this revision by a later write, and agree with those behind.
        alike = {id: hashes[id] for id in agreeing_with(local, hashes)}
        return {**alike, **earlier, local: AHEAD_OF_CLUSTER} if earlier else {}

    async def _current_voters(self) -> set[int]:
        """Return the other voters that have applied everything that was committed before this call."""
        current: set[int] = set()

        async def ask(voter: Member) -> None:
            with suppress(CallFailed):
                await self._wait_until_current(voter)
                current.add(voter.id)

        others = [voter for voter in self._cluster.voters() if voter.id != self._cluster.local_id]
        await asyncio.gather(*map(ask, others))
        return current

    async def _wait_until_current(self, peer: Member) -> None:
        """Wait until a peer has applied everything that is committed now. Raises CallFailed.

        etcd's peer protocol has no call for that, but answers this question by a linearizable read.
        """
        await self._calls.downgrade_enabled_of(peer, ANSWER_SECONDS)

    async def _hashes_behind(self, ids: Collection[int]) -> dict[int, int]:
        """Return the hashes of voters that lack this member's revision, if half of all voters agree."""
        answers = await self.ask_all(0, self._hashing_seconds, FromGo.NOTHING)
        revisions = [each.hash.hash_revision for each in answers if each.hash and each.member.id in ids]
        revision = min(revisions, default=0)
        if revision <= 1:  # empty members outvote nobody
            return {}
        if revision < max(revisions):
            answers = await self.ask_all(revision, self._hashing_seconds, FromGo.NOTHING)
        hashes = {each.member.id: each.hash.hash for each in answers if each.hash and each.member.id in ids}
        return hashes if any(map(self._leave_no_quorum, Counter(hashes.values()).values())) else {}

    def _leave_no_quorum(self, count: int) -> bool:
        """Return whether the voters beside so many are too few for a quorum."""
        return len(self.voters) - count < quorum_of(len(self.voters))

    # After the others have caught up

    async def hashes_of(self, ids: Collection[int], from_go: FromGo) -> dict[int, int]:
        """Return the comparable hashes of these members at this one's present revision."""
        local, revision = self._cluster.local_id, self._revision()
        found = await self._hash_together(ids, revision, from_go)
        # For the revision of a compaction, some members remember an older hash. The latest is always fresh.
        if found[local].compact_revision == revision or any(h.revision == revision for h in self._hashes()):
            found = await self._hash_together(ids, 0, from_go)
        return {id: each.hash for id, each in found.items() if each.position == found[local].position}

    async def holdings_of(self, ids: Collection[int]) -> dict[int, Holding]:
        """Return what these members have now. That is comparable only while an alarm stops all writes."""
        return await self._hash_together(ids, 0, FromGo.COMPUTED)

    async def _hash_together(
        self, ids: Collection[int], revision: int, from_go: FromGo
    ) -> dict[int, Holding]:
        others = [member for member in self._others() if member.id in ids]
        await asyncio.sleep(APPLYING_SECONDS)
        asks = [
            asyncio.create_task(self._ask(member, revision, self._hashing_seconds, from_go))
            for member in others
        ]
        try:
            own = await self._hash_kv(revision)
            answers = [await ask for ask in asks]
        finally:
            for ask in asks:
                ask.cancel()
        found = {self._cluster.local_id: Holding(own.revision, own.compact_revision, own.hash)}
        for member, theirs, _ in answers:
            if theirs is not None and not _is_of_compaction_at_zero(theirs, own):
                hash = theirs.hash if own.certain else own.hash
                found[member.id] = Holding(revision or theirs.revision, theirs.compact_revision, hash)
        return found

    # Of compactions

    async def compaction_hashes(self, from_go: FromGo = FromGo.COMPUTED) -> dict[int, int]:
        """Return the hashes of this member's latest compaction, from the members that remember it."""
        own = max(self._hashes(), key=lambda kept: kept.revision, default=None)
        return await self._hashes_like(own, from_go)

    async def previous_compaction_hashes(self) -> dict[int, int]:
        """Return the hashes of the compaction before that, which cost a Go member nothing."""
        return await self._hashes_like(self.previous_compaction(), FromGo.CACHED)

    def previous_compaction(self) -> KeyValueHash | None:
        """Return the hash of this member's last compaction but one, if it has that."""
        oldest_first = sorted(self._hashes(), key=lambda kept: kept.revision)
        return oldest_first[-2] if len(oldest_first) > 1 else None

    async def _hashes_like(self, own: KeyValueHash | None, from_go: FromGo) -> dict[int, int]:
        if own is None or not own.certain:
            return {}
        return {id: hash for hash, ids in (await self._holders(own, from_go)).items() for id in ids}

    async def _holders(self, own: KeyValueHash, from_go: FromGo) -> dict[int, list[int]]:
        """Group the members that respond by their hash for one compaction."""
        holders: dict[int, list[int]] = {own.hash: [self._cluster.local_id]}
        answers = await self.ask_all(own.revision, self._timeout_seconds, from_go)
        for answer in answers:
            theirs = answer.hash
            if theirs is not None and theirs.compact_revision == own.compact_revision:
                holders.setdefault(theirs.hash, []).append(answer.member.id)
            elif not isinstance(answer.error, NotPyetcd):
                self._tell_skipped(answer, own, len(answers))
        return holders

    def _tell_skipped(self, answer: PeerAnswer, own: KeyValueHash, peers: int) -> None:
        reason = "no response"
        if answer.hash is not None:
            reason = (
                f"the peer's CompactRevision {answer.hash.compact_revision} doesn't match leader's "
                f"CompactRevision {own.compact_revision}"
            )
        fields = {"number-of-peers": peers, "leader-id": self._id, "peer-id": answer.member.hex_id}
        _log.warn("Skipped peer's hash", {**fields, "reason": reason})

    # Requests to peers

    def _others(self) -> list[Member]:
        cluster = self._cluster
        others = [member for member in cluster.list() if member.id != cluster.local_id and member.peer_urls]
        return [member for member in others if not member.stays_learner]  # those withhold their hashes

    async def ask_all(self, revision: int, timeout_seconds: float, from_go: FromGo) -> Sequence[PeerAnswer]:
        asks = (self._ask(member, revision, timeout_seconds, from_go) for member in self._others())
        return await asyncio.gather(*asks)

    async def _ask(
        self, member: Member, revision: int, timeout_seconds: float, from_go: FromGo
    ) -> PeerAnswer:
        """Request a peer's hash, trying each of its URLs."""
        failure: Exception = CallFailed("no peer URLs")
        for text in self._calls.urls_of(member):
            try:
                found = await self.fetch(member.id, parse_url(text), revision, timeout_seconds, from_go)
                return PeerAnswer(member, found)
            except NotPyetcd as error:
                return PeerAnswer(member, None, error)
            except (UrlError, CallFailed, EtcdError) as error:
                failure = error
            fields: Fields = {
                "local-member-id": self._id,
                "requested-revision": revision,
                "remote-peer-endpoint": text,
                "error": text_of(failure),
            }
            _log.warn("failed hash kv request", fields)
        return PeerAnswer(member, None, failure)

    async def fetch(self, id: int, url: Url, revision: int, seconds: float, from_go: FromGo) -> PeerHash:
        """Return the hash of the member `id`. Raises NotPyetcd if it was spared, CallFailed or EtcdError."""
        cluster_id = self._cluster.cluster_id
        is_go = False
        try:
            return await self._calls.hash_kv_of_pyetcd(url, cluster_id, revision, seconds)
        except NotPyetcd:
            is_go = True
            if from_go is FromGo.NOTHING:
                raise
        finally:
            self.go_ids = self.go_ids | {id} if is_go else self.go_ids - {id}
        if from_go is FromGo.CACHED:
            # After this linearizable read, the peer has applied the later compaction too.
            await self._calls.downgrade_enabled(url, seconds)
            return await self._calls.hash_kv(url, cluster_id, revision, seconds)
        async with self._go_hashing:
            return await self._calls.hash_kv(url, cluster_id, revision, seconds)


def _is_of_compaction_at_zero(theirs: PeerHash, own: KeyValueHash) -> bool:
    """Go etcd and pyetcd 0.8.0 give that hash for their latest. It says nothing about their data."""
    return not theirs.hash_revision and theirs.compact_revision < 0 <= own.compact_revision


def text_of(error: Exception) -> str:
    return error.message if isinstance(error, EtcdError) else str(error)


def _peer_log_fields(member: Member) -> Fields:
    return {"remote-peer-id": member.hex_id, "remote-peer-endpoints": list(member.peer_urls or ())}
