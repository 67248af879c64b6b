"""Runs the corruption checks that the operator has not asked for. They spare a quorum that agrees.

Each member compares itself with the others, so the leader may be a Go member. A difference counts only if it
is seen twice. Then:

* A member that differs from a quorum of the voters takes itself out.
* A member of that quorum logs who differs, and asks that member to compare itself. A Go member cannot, and
  so serves on.
* A member that cannot compare enough voters asks those that it reaches to compare, because they may reach the
  rest. If one of them reports a quorum against this member, it takes itself out.
* If no quorum agrees, nobody knows which data is right, and the alarm CORRUPT is raised. Voters that could
  not be compared may yet decide, so they get some minutes first. Without their hashes, the alarm needs
  each compared voter to report that it finds no quorum either.

A Go member is compared only by the hash of the last compaction but one (`_peer_hashes`). So if its hash could
decide, a difference is only logged until then.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial

from pyetcd import logs
from pyetcd.cluster.members import Member
from pyetcd.cluster.membership import Membership
from pyetcd.member.admin import corruption
from pyetcd.member.admin._peer_hashes import FromGo
from pyetcd.member.admin.corruption import UNREADABLE, Corruption, Inconsistent, minority
from pyetcd.mvcc.store import Store
from pyetcd.peer.calls import CallFailed, Calls
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError

_UNDECIDED_ROUNDS_MAX = 10  # they are `corruption.LATE_SECONDS` apart
_ANSWER_SECONDS = 2.0
_AHEAD = -1  # stands for the hash of a revision that the cluster has never reached

_log = logs.get("member")

_Hashes = dict[int, int]  # by member ID


class SelfCheck:
    """`leave` ends this member. `raise_alarm` takes a member ID, or 0 if the culprit is unknown."""

    def __init__(
        self,
        cluster: Membership,
        store: Store,
        calls: Calls,
        comparisons: Corruption,
        *,
        leave: Callable[[Inconsistent], None],
        raise_alarm: Callable[[int], None],
    ) -> None:
        self._cluster = cluster
        self._store = store
        self._calls = calls
        self._comparisons = comparisons
        self._leave = leave
        self._raise_alarm = raise_alarm
        self._is_due = asyncio.Event()
        self._is_outvoted = False  # a peer has said so, and no comparison has ended since
        self._is_undecided = False  # the last comparison showed a difference, and no quorum that agrees

    def check_soon(self, is_outvoted: bool) -> bool:
        """Handle a peer's request to compare, and return whether the last comparison was undecided.

        The peer's verdict counts only if this member sees a difference.
        """
        self._is_outvoted |= is_outvoted
        self._is_due.set()
        return self._is_undecided

    async def check_late(self) -> None:
        """Make up for an initial check that did not pass, and follow up the hints of peers."""
        if self._comparisons.is_late:
            await asyncio.sleep(corruption.LATE_SECONDS)
            self._is_due.set()
        while True:
            await self._is_due.wait()
            if len(await self._check(self._present_hashes)) > 1:
                self._is_due.clear()
            await asyncio.sleep(corruption.LATE_SECONDS)

    async def check_for_ever(self, every_seconds: float) -> None:
        while True:
            await asyncio.sleep(every_seconds)
            await self._check(self._present_hashes)

    async def check_compactions_for_ever(self, every_seconds: float) -> None:
        comparisons = self._comparisons
        latest_hashes = partial(comparisons.compaction_hashes, FromGo.NOTHING)
        checked = checked_with_go = 0
        while True:
            await asyncio.sleep(every_seconds)
            latest = max((kept.revision for kept in self._store.hashes), default=0)
            if latest > checked:
                hashes = await self._check(latest_hashes)
                if self._is_quorum(hashes.keys() | comparisons.go_voters):
                    checked = latest
            if latest > checked_with_go and comparisons.go_voters:
                await self._check(comparisons.previous_compaction_hashes)
                checked_with_go = latest

    async def _check(self, fetch: Callable[[], Awaitable[_Hashes]]) -> _Hashes:
        """Compare the members, act on a difference, and return the last hashes."""
        own = {self._cluster.local_id}
        for _ in range(_UNDECIDED_ROUNDS_MAX):
            hashes = await self._confirmed(fetch)
            suspects = self._suspects(hashes)
            if suspects != [0]:
                await self._blame(suspects)
                return hashes
            shown = {f"{id:x}": hash for id, hash in hashes.items()}
            _log.error("members hold different data, and no quorum has agreed", {"hashes": shown})
            if self._voters() <= hashes.keys():
                self._raise_alarm(0)
                return hashes
            if self._comparisons.go_voters - hashes.keys():
                _log.warn("Go members were not compared; run etcdctl doctor --full to see who differs")
                return hashes
            undecided = await self._ask_to_compare(hashes.keys() - own, is_outvoted=False)
            await asyncio.sleep(corruption.LATE_SECONDS)
            fetch = self._present_hashes  # a voter that has restarted remembers no compaction
        compared = self._voters() & hashes.keys()
        if compared - own <= undecided and len({hashes[id] for id in compared}) > 1:
            self._raise_alarm(0)
        return hashes

    def _suspects(self, hashes: _Hashes) -> list[int]:
        """Return the members that differ from a quorum, or the ID 0 if no quorum is known to agree."""
        suspects = minority(hashes, self._cluster.list())
        if suspects == [0] and self._is_outvoted:
            return [self._cluster.local_id]
        if hashes:
            self._is_outvoted = False
            self._is_undecided = suspects == [0]
        return suspects

    async def _blame(self, suspects: list[int]) -> None:
        own = self._cluster.local_id
        if own in suspects:
            why = "a quorum agrees on other data"
            self._leave(Inconsistent(f"{own:x} found data inconsistency with peers: {why}"))
        elif suspects:
            fields = {
                "remote-peer-ids": [f"{id:x}" for id in suspects],
                "remedy": "Replace it. If it does not stop by itself, as a Go member cannot, stop it first.",
            }
            _log.error("another member's data differs from the majority's", fields)
            await self._ask_to_compare(suspects, is_outvoted=True)  # one that is down compares at its start

    async def _ask_to_compare(self, ids: Collection[int], *, is_outvoted: bool) -> set[int]:
        """Ask these members to compare their data, and return those whose last comparison was undecided."""
        undecided = set()
        for member in self._cluster.list():
            if member.id not in ids:
                continue
            if await self._calls.ask_to_compare(member, _ANSWER_SECONDS, is_outvoted=is_outvoted):
                undecided.add(member.id)
        return undecided

    async def _confirmed(self, fetch: Callable[[], Awaitable[_Hashes]]) -> _Hashes:
        """Fetch the hashes, and once more if they differ. Return none if this member cannot hash now."""
        try:
            hashes = await fetch()
            if len(set(hashes.values())) > 1:
                await asyncio.sleep(corruption.AGAIN_SECONDS)
                hashes = await fetch()
        except (EtcdError, *UNREADABLE) as error:  # a snapshot aborts a running hash
            _log.warn("failed to check hash KV", {"error": str(error)})
            return {}
        return hashes

    async def _present_hashes(self) -> _Hashes:
        """Return the comparable hashes at this member's revision, which a current peer must have too."""
        revision = self._store.revision
        current = await self._current_voters()
        hashes, answers = await self._comparisons.hashes_at(
            revision, corruption.HASHING_SECONDS, FromGo.NOTHING
        )
        behind = {each.member.id for each in answers if isinstance(each.error, errors.FUTURE_REVISION)}
        if 2 * len(behind & current) >= len(self._voters()):  # so no quorum has this revision
            earlier = await self._hashes_behind(behind & current)
            # Any other voter may have reached this revision by a later write, and agree with those behind.
            alike = {id: hash for id, hash in hashes.items() if hash == hashes[self._cluster.local_id]}
            return alike | earlier if earlier else {}
        return hashes

    async def _current_voters(self) -> set[int]:
        """Return the other voters that have applied everything that was committed before this call."""
        current: set[int] = set()

        async def ask(voter: Member) -> None:
            with suppress(CallFailed):
                await self._calls.downgrade_enabled_of(voter, _ANSWER_SECONDS)  # a linearizable read
                current.add(voter.id)

        others = [voter for voter in self._cluster.voters() if voter.id != self._cluster.local_id]
        await asyncio.gather(*map(ask, others))
        return current

    async def _hashes_behind(self, ids: Collection[int]) -> _Hashes:
        """Compare voters that lack this member's revision. Return no hashes unless half of all agree."""
        latest = await self._comparisons.ask_all(0, corruption.HASHING_SECONDS, FromGo.NOTHING)
        revisions = [each.hash.revision for each in latest if each.hash and each.member.id in ids]
        revision = min(revisions, default=0)
        if revision <= 1:  # empty members outvote nobody
            return {}
        answers = await self._comparisons.ask_all(revision, corruption.HASHING_SECONDS, FromGo.NOTHING)
        hashes = {each.member.id: each.hash.hash for each in answers if each.hash and each.member.id in ids}
        agreeing = max(Counter(hashes.values()).values(), default=0)
        return {**hashes, self._cluster.local_id: _AHEAD} if 2 * agreeing >= len(self._voters()) else {}

    def _voters(self) -> set[int]:
        return {voter.id for voter in self._cluster.voters()}

    def _is_quorum(self, ids: Collection[int]) -> bool:
        voters = self._voters()
        return 2 * len(voters.intersection(ids)) > len(voters)
