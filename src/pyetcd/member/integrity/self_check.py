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

A Go member is compared only by the hash of the last compaction but one (`peer_hashes`). So if its hash could
decide, a difference is only logged until then.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Hashable, Mapping
from functools import partial

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.base.quorum.verdict import Outcome, Verdict, differ, judge
from pyetcd.member.integrity import corruption
from pyetcd.member.integrity.corruption import UNREADABLE, Corruption, Inconsistent
from pyetcd.member.integrity.peer_hashes import ANSWER_SECONDS, Collect, FromGo
from pyetcd.member.peer.calls import Calls
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.mvcc.store import Store

_UNDECIDED_ROUNDS_MAX = 10  # they are `corruption.LATE_SECONDS` apart

_log = logs.get("member")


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
        self._poll = comparisons
        self._leave = leave
        self._raise_alarm = raise_alarm
        self._is_due = asyncio.Event()
        self._doubts_snapshot = asyncio.Event()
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
        if self._poll.is_late:
            await asyncio.sleep(corruption.LATE_SECONDS)
            self._is_due.set()
        while True:
            await self._is_due.wait()
            verdict = await self._check(self._poll.present_hashes)
            if len(verdict.hashes) > 1:
                self._is_due.clear()
            await asyncio.sleep(corruption.LATE_SECONDS)

    def doubt_snapshot(self) -> None:
        """Have the data compared, because it has come in a snapshot without a checksum."""
        self._doubts_snapshot.set()

    async def check_snapshots(self) -> None:
        """Compare the data of each doubted snapshot as soon as a peer has a comparable hash."""
        while True:
            await self._doubts_snapshot.wait()
            self._doubts_snapshot.clear()
            while len((await self._check(self._hashes_once_current)).hashes) < 2:
                await asyncio.sleep(corruption.LATE_SECONDS)

    async def _hashes_once_current(self) -> Mapping[int, Hashable]:
        """Catch up, and return the present hashes. If only Go members answer, return their cached ones."""
        poll = self._poll
        await poll.read_barrier()  # the peers may have compacted the snapshot's revision
        hashes = await poll.present_hashes()
        return await poll.previous_compaction_hashes() if not hashes and poll.go_voters else hashes

    async def check_for_ever(self, every_seconds: float) -> None:
        while True:
            await asyncio.sleep(every_seconds)
            await self._check(self._poll.present_hashes)

    async def check_compactions_for_ever(self, every_seconds: float) -> None:
        poll = self._poll
        checked = checked_with_go = 0
        while True:
            await asyncio.sleep(every_seconds)
            latest = max((kept.revision for kept in self._store.hashes), default=0)
            if latest > checked:
                verdict = await self._check(partial(poll.compaction_hashes, FromGo.NOTHING))
                reached = poll.voters & (verdict.hashes.keys() | poll.go_voters)
                if len(reached) >= quorum_of(len(poll.voters)):
                    checked = latest
            if latest > checked_with_go and poll.go_voters:
                await self._check(poll.previous_compaction_hashes)
                checked_with_go = latest

    async def _check(self, collect: Collect) -> Verdict:
        """Compare the members, act on a difference, and return the last verdict."""
        own = {self._cluster.local_id}
        for _ in range(_UNDECIDED_ROUNDS_MAX):
            verdict = await self._verdict(collect)
            if verdict.outcome is not Outcome.SPLIT:
                await self._blame(verdict.minority)
                return verdict
            shown = {f"{id:x}": hash for id, hash in verdict.hashes.items()}
            _log.error("members hold different data, and no quorum has agreed", {"hashes": shown})
            if not verdict.missing:
                self._raise_alarm(0)
                return verdict
            if verdict.missing & self._poll.go_voters:
                _log.warn("Go members were not compared; run etcdctl doctor --full to see who differs")
                return verdict
            undecided = await self._ask_to_compare(verdict.hashes.keys() - own, is_outvoted=False)
            await asyncio.sleep(corruption.LATE_SECONDS)
            collect = self._poll.present_hashes  # a voter that has restarted remembers no compaction
        compared = self._poll.voters & verdict.hashes.keys()
        if compared - own <= undecided and differ({id: verdict.hashes[id] for id in compared}):
            self._raise_alarm(0)
        return verdict

    async def _verdict(self, collect: Collect) -> Verdict:
        """Return the poll's verdict. A peer's word that this member is outvoted decides a split."""
        try:
            verdict = await self._poll.verdict(collect)
        except (EtcdError, *UNREADABLE) as error:  # a snapshot aborts a running hash
            _log.warn("failed to check hash KV", {"error": str(error)})
            verdict = judge({}, self._poll.voters)
        if verdict.outcome is Outcome.SPLIT and self._is_outvoted:
            return verdict._replace(outcome=Outcome.MINORITY, minority=[self._cluster.local_id])
        if verdict.outcome is not Outcome.UNKNOWN:
            self._is_outvoted = False
            self._is_undecided = verdict.outcome is Outcome.SPLIT
        return verdict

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
            if await self._calls.ask_to_compare(member, ANSWER_SECONDS, is_outvoted=is_outvoted):
                undecided.add(member.id)
        return undecided
