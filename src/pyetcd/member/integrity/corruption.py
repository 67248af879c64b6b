"""Compares the members' data by hash, so that otherwise unnoticed corruption is found and not served.

There are three checks, each following etcd's rules (server/etcdserver/corrupt.go):

* A member that restarts with data compares itself with the others. It refuses to start if a peer with the
  same compact revision has a different hash. If no peer can be compared, it starts and checks later.
* Every few hours the leader compares all members with itself.
* About once a minute the leader compares the hashes that compactions computed on each member. These are
  cached, so the check is nearly free.

A mismatch raises the CORRUPT alarm, which stops almost all service, so it needs proof. It counts only if it
is seen twice, some time apart, and only where a single hash can be correct (see `pyetcd.store.mvcc.hash`).
The compaction check blames the minority. The periodic check blames the member that differs from the leader,
although either of the two may be wrong.

In etcd these checks are off by default. Here they are on, but follow etcd's rules only if the operator has
asked for them. Otherwise they stop only the member that differs (`self_check`), and make no Go member compute
a hash (`peer_hashes`). Explicitly enabling a later check turns the initial one off, as in etcd, unless that
is configured too (`ServerConfig.feature`).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress

from pyetcd.base import logs
from pyetcd.base.gotext import duration
from pyetcd.base.quorum import quorum_of
from pyetcd.base.quorum.verdict import Outcome, Verdict, judge
from pyetcd.member.integrity.peer_hashes import AGAIN_SECONDS, Fields, FromGo, HashPoll, Holding, text_of
from pyetcd.member.peer.answers import PeerHash
from pyetcd.member.peer.calls import Calls
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.standing.errors import Unfit
from pyetcd.store.cluster.standing.table import Standing
from pyetcd.store.mvcc.hash import KeyValueHash
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt import DatabaseError

UNREADABLE = (DatabaseError, BackendFailed, OSError)  # errors from reading this member's own data
ALARM_SECONDS = 0.5  # between two looks for the alarm
ALARMED_SECONDS = 10.0  # between two comparisons during the alarm
LATE_SECONDS = 30.0  # retry interval if the initial check found no peer to compare with

_log = logs.get("member")


class Inconsistent(Unfit):
    """This member's data differs from that of its peers, or is too damaged to be hashed."""

    standing = Standing.DIFFERENT


class PeersInconsistent(Inconsistent):
    """Some peers differ from this member, with which a majority agrees."""

    def __init__(self, text: str, ids: Sequence[int]) -> None:
        super().__init__(text)
        self.ids = ids


class Undecided(Inconsistent):
    """This member differs from a peer, and no majority has agreed with either."""

    lacks_voters = False  # some could not be compared, and may yet decide

    def __init__(self, *args: object, lacks_voters: bool = False) -> None:
        super().__init__(*args)
        self.lacks_voters = lacks_voters


class Corruption(HashPoll):
    """One member's poll, with etcd's three checks on top of it."""

    def __init__(
        self,
        cluster: Membership,
        calls: Calls,
        hash_kv: Callable[[int], Awaitable[KeyValueHash]],
        revision: Callable[[], int],
        hashes: Callable[[], Iterable[KeyValueHash]],
        current: Callable[[], Awaitable[object]],
        is_leader: Callable[[], bool],
        raise_alarm: Callable[[int], None],
        timeout_seconds: float,
        size_bytes: Callable[[], int],
    ) -> None:
        """`current` waits until this member has applied all that the cluster had committed. `raise_alarm`
        takes a member ID, or 0 if the culprit is unknown. `timeout_seconds` applies to each request."""
        super().__init__(cluster, calls, hash_kv, revision, hashes, timeout_seconds, size_bytes)
        self.read_barrier = current
        self._is_leader = is_leader
        self._raise_alarm = raise_alarm
        self._checked = 0  # the latest compaction that all members agree on

    # Before the start

    async def check_initially(
        self, timeout_seconds: float, peers_heal: bool = False, from_go: FromGo = FromGo.COMPUTED
    ) -> None:
        """Raise Inconsistent if a peer has different data. Peers that time out are skipped.

        With `peers_heal`, a member of the majority starts all the same. So does any member if only the
        hash of a Go voter that was spared could tell who is right.
        """
        if not self._others():
            return
        _log.info(
            "starting initial corruption check",
            {"local-member-id": self._id, "timeout": duration(timeout_seconds)},
        )
        try:
            verdict = await self._initial_verdict(timeout_seconds, from_go)
        except OSError:
            raise  # this says nothing about the data, so the member must not be healed for it
        except UNREADABLE as error:
            raise _logged(Inconsistent(f"{self._id} failed to fetch hash ({error})")) from error
        spared = self.go_voters if from_go is FromGo.NOTHING else set()
        if spared:
            ids = [f"{id:x}" for id in sorted(spared)]
            _log.info("not compared with Go members, which would stall meanwhile", {"remote-peer-ids": ids})
        if verdict.outcome is Outcome.AGREE:
            _log.info("initial corruption checking passed; no corruption", {"local-member-id": self._id})
            return
        text = f"{self._id} found data inconsistency with peers"
        if self._cluster.local_id in verdict.minority:
            raise _logged(Inconsistent(text))
        if verdict.outcome is Outcome.MINORITY and not peers_heal:
            raise _logged(PeersInconsistent(text, verdict.minority))
        if verdict.outcome is Outcome.SPLIT and not spared:
            raise _logged(Undecided(text, lacks_voters=bool(verdict.missing)))
        if verdict.outcome is Outcome.UNKNOWN and not spared:
            reason = "initial corruption checking found no peer to compare with; will try again later"
            _log.warn(reason, {"local-member-id": self._id})
        self.is_late = True

    async def _initial_verdict(self, timeout_seconds: float, from_go: FromGo) -> Verdict:
        async def collect() -> dict[int, int]:
            hashes, _ = await self.hashes_at(self._revision(), timeout_seconds, from_go)
            return hashes

        return await self.verdict(collect)

    # Periodic checks by the leader

    async def check_for_ever(self, every_seconds: float) -> None:
        fields = {"local-member-id": self._id, "interval": duration(every_seconds)}
        _log.info("enabled corruption checking", fields)
        while True:
            await asyncio.sleep(every_seconds)
            if not self._is_leader() or not self._others():
                continue
            try:
                await self.check(every_seconds)
            except (EtcdError, *UNREADABLE) as error:  # tried again
                _log.warn("failed to check hash KV", {"error": text_of(error)})

    async def check(self, every_seconds: float = math.inf) -> None:
        """Compare all members with this one, the leader. At most one alarm is raised."""
        blamed = await self._blamed()
        if blamed and blamed[0] != self._cluster.local_id:  # our own mismatch already took two hashes
            await asyncio.sleep(_pause_within(every_seconds))
            again = await self._blamed()
            blamed = [id for id in blamed if id in again]
        if blamed:
            self._raise_alarm(blamed[0])

    async def _blamed(self) -> list[int]:
        """Return the IDs of the members that look corrupt."""
        before = await self._hash_kv(0)
        pairs = await asyncio.gather(*(self._comparable(member, before) for member in self._others()))
        await self.read_barrier()
        now = await self._hash_kv(0)
        blamed = [self._cluster.local_id] if _changed(before, now) else []
        answered = [pair for pair in pairs if pair is not None]
        for member, theirs, own in answered:
            if self._is_impossible(member, theirs, own, now):
                blamed.append(member.id)
        _log.info("finished peer corruption check", {"number-of-peers-checked": len(answered)})
        return blamed

    async def _comparable(
        self, member: Member, own: KeyValueHash
    ) -> tuple[Member, PeerHash, KeyValueHash] | None:
        """Return a follower with its hash and ours for one revision, or None if there is none.

        A follower that lacks our revision is compared at its own. If it has lost a write, or we have one too
        many, it stays behind for as long as nobody writes.
        """
        answer = await self._ask(member, own.revision, self._timeout_seconds, FromGo.COMPUTED)
        answer = await self.uncached(own, answer, self._timeout_seconds, FromGo.COMPUTED)
        if isinstance(answer.error, errors.FUTURE_REVISION):
            answer = await self._ask(member, 0, self._timeout_seconds, FromGo.COMPUTED)
            if answer.hash is None or not answer.hash.hash_revision:  # etcd 3.5 does not name it
                return None
            try:
                own = await self._hash_kv(answer.hash.hash_revision)
            except errors.COMPACTED, errors.FUTURE_REVISION:
                return None
        return None if answer.hash is None else (member, answer.hash, own)

    def _is_impossible(self, member: Member, theirs: PeerHash, own: KeyValueHash, now: KeyValueHash) -> bool:
        """Return whether a follower's response is impossible in a healthy cluster, and log why."""
        follower = {"follower-peer-id": member.hex_id}
        found = False
        if theirs.revision > self._revision():
            _log.warn(
                "revision from follower must be less than or equal to leader's",
                {"leader-revision": self._revision(), "follower-revision": theirs.revision, **follower},
            )
            found = True
        compacted: Fields = {
            "leader-compact-revision": now.compact_revision,
            "follower-compact-revision": theirs.compact_revision,
        }
        if theirs.compact_revision > now.compact_revision:
            reason = "compact revision from follower must be less than or equal to leader's"
            _log.warn(reason, {**compacted, **follower})
            found = True
        same_history = own.certain and theirs.compact_revision == own.compact_revision
        if same_history and theirs.hash != own.hash:
            both = {"leader-hash": own.hash, "follower-hash": theirs.hash}
            _log.warn("same compact revision then hashes must match", {**compacted, **both, **follower})
            found = True
        return found

    async def check_compactions_for_ever(self, every_seconds: float) -> None:
        while True:
            await asyncio.sleep(every_seconds)
            if self._is_leader() and self._others():
                await self.check_compactions(every_seconds)

    async def check_compactions(self, every_seconds: float = math.inf) -> None:
        """Compare the hashes of compactions, the latest first, until all members have answered for one."""
        fields = {"local-member-id": self._id, "timeout": duration(self._timeout_seconds)}
        _log.info("starting compact hash check", fields)
        newest_first = sorted(self._hashes(), key=lambda kept: kept.revision, reverse=True)
        unchecked = [kept for kept in newest_first if kept.revision > self._checked]
        count = len(unchecked)
        for number, own in enumerate(unchecked, 1):
            holders = await self._holders(own, FromGo.COMPUTED)
            if len(holders) > 1 and own.certain:
                await asyncio.sleep(_pause_within(every_seconds))
                holders = await self._holders(own, FromGo.COMPUTED)
            if self._is_settled(own, holders):
                count = number
                break
        _log.info("finished compaction hash check", {"number-of-hashes-checked": count})

    def _is_settled(self, own: KeyValueHash, holders: dict[int, list[int]]) -> bool:
        """Return whether older compactions can be skipped: all members agree, or an alarm was raised."""
        peers = len(self._others())
        if len(holders) > 1 and own.certain:
            self._blame(own, holders, peers + 1)
            return True
        checked = len(holders[own.hash]) - 1
        fields = {
            "number-of-peers-checked": checked,
            "revision": own.revision,
            "compactRevision": own.compact_revision,
        }
        if checked == peers:
            _log.info("successfully checked hash on whole cluster", fields)
            self._checked = max(self._checked, own.revision)
            return True
        reason = "skipped revision in compaction hash check; was not able to check all peers"
        _log.warn(reason, {**fields, "number-of-peers": peers})
        return False

    def _blame(self, own: KeyValueHash, holders: dict[int, list[int]], members: int) -> None:
        """Raise an alarm for each member outside the majority, or for ID 0 if there is no majority."""
        leader: Fields = {
            "leader-id": self._id,
            "leader-revision": own.revision,
            "leader-compact-revision": own.compact_revision,
            "leader-hash": own.hash,
        }
        majority = next((hash for hash, ids in holders.items() if len(ids) >= quorum_of(members)), None)
        if majority is None:
            reason = "Detected compaction hash mismatch but cannot identify the corrupted members"
            _log.error(f"{reason}, so intentionally set the memberID as 0", leader)
            self._raise_alarm(0)
        for hash, ids in holders.items():
            if hash == majority:
                continue
            for id in ids if majority is not None else ():
                self._raise_alarm(id)
            fields = {
                "peer-hash": hash,
                "peer-ids": ",".join(f"{id:x}" for id in ids),
                "quorum-exist": majority is not None,
            }
            _log.error("Detected compaction hash mismatch", {**leader, **fields})

    async def report_difference(
        self, is_alarmed: Callable[[], bool], report: Callable[[Inconsistent], None]
    ) -> None:
        """Find out during an alarm whether this member differs from a quorum, whomever the alarm names.

        The alarm stops all writes. So members that stay at different revisions differ too.
        """
        id = self._cluster.local_id
        earlier: dict[int, Holding] = {}
        while True:
            await asyncio.sleep(ALARM_SECONDS)
            if not is_alarmed():
                earlier = {}
                continue
            with suppress(EtcdError, *UNREADABLE):  # tried again
                voters, now = self.voters, await self.holdings_of(self._cluster.members)
                is_level = len({each.position for each in now.values()}) == 1
                is_settled, earlier = is_level or now == earlier, now
                if is_settled and id in judge(now, voters).minority:
                    return report(Inconsistent("its data differs from that of the majority"))
                if id in judge(await self.compaction_hashes(), voters).minority:
                    return report(Inconsistent("its compacted history differed from that of the majority"))
            await asyncio.sleep(ALARMED_SECONDS)


def _logged(failure: Inconsistent) -> Inconsistent:
    _log.error("checkInitialHashKV failed", {"error": failure})
    return failure


def _pause_within(every_seconds: float) -> float:
    """Return the delay before a repeated check confirms a mismatch. etcd alarms within one interval."""
    return min(AGAIN_SECONDS, every_seconds / 60)


def _changed(before: KeyValueHash, now: KeyValueHash) -> bool:
    """Return whether the same history has hashed differently twice, and log it if so."""
    same = (before.revision, before.compact_revision) == (now.revision, now.compact_revision)
    if not same or before.hash == now.hash:
        return False
    fields: Fields = {}
    for number, each in ((1, before), (2, now)):
        fields[f"revision-{number}"] = each.revision
        fields[f"compact-revision-{number}"] = each.compact_revision
        fields[f"hash-{number}"] = each.hash
    _log.warn("found hash mismatch", fields)
    return True
