"""`--shadow`: a learner compares its data with the voters', and keeps the score for `etcdctl doctor`.

A shadow cannot raise an alarm. It proposes none (`member.client_requests.writes`), and it withholds its
hashes (`member.peer_service`), because a Go leader raises CORRUPT for a learner whose hash differs.

Each comparison asks one voter, and a long rest follows it. A pyetcd voter hashes its whole history. That
would stall a Go voter, so it is compared in two other ways:

* by the hash that it has cached for a compaction (`peer_hashes`), if the cluster compacts
* by the next pages of keys (`key_pages`), if the shadow may read at its client port. A *sweep* goes through
  all keys in this way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import count

from pyetcd.base import logs
from pyetcd.member.integrity.corruption import UNREADABLE
from pyetcd.member.integrity.key_pages import ANSWER_SECONDS, FIRST_KEY, NO_END, KeyPages, Page
from pyetcd.member.integrity.peer_hashes import FromGo, HashPoll, PeerAnswer
from pyetcd.member.peer.answers import CallFailed, PeerHash
from pyetcd.member.peer.calls import Calls
from pyetcd.net.urls import UrlError, parse_url
from pyetcd.proto.errors import EtcdError
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.mvcc.hash import KeyValueHash

REST_SECONDS_MIN = 1.0  # doubles with each comparison
REST_SECONDS_MAX = 60.0
REST_FACTOR = 50  # however long a comparison takes, the rest is this many times as long
HASH_SECONDS = 600.0
_PAGES_MAX = 64  # in one comparison

_log = logs.get("member")


class Shadow:
    """`revisions` counts those that a comparison has covered. The first one covers none, because the shadow
    may have received that history as a copy."""

    def __init__(
        self,
        cluster: Membership,
        calls: Calls,
        hash_kv: Callable[[int], Awaitable[KeyValueHash]],
        revision: Callable[[], int],
        clock: Callable[[], float],
        hashes: Callable[[], Iterable[KeyValueHash]],
        pages: KeyPages,
        go_hash_seconds: float | None,
    ) -> None:
        """`hashes` returns those of compactions. With `go_hash_seconds`, a Go voter hashes that often."""
        self.comparisons = 0
        self.differences = 0
        self.revisions = 0
        self.lag_revisions_max = 0
        self._cluster = cluster
        self._calls = calls
        self._poll = HashPoll(cluster, calls, hash_kv, revision, hashes, HASH_SECONDS)
        self._hash_kv = hash_kv
        self._revision = revision
        self._clock = clock
        self._compared = 0  # the revision of the latest comparison
        self._pages = pages
        self._go_hash_seconds = go_hash_seconds
        self._go_hashed_at = clock()
        self._compared_compaction = 0
        self._next_key = FIRST_KEY
        self._sweep_revision = 0  # at which the sweep has begun
        self._unread: set[int] = set()  # the voters whose latest page could not be read

    async def run(self) -> None:
        rest_seconds = REST_SECONDS_MIN
        for turn in count():
            await asyncio.sleep(rest_seconds)
            local = self._cluster.members.get(self._cluster.local_id)
            voters = [each for each in self._cluster.voters() if each != local]
            if local is None or not local.is_started or not voters:
                continue  # it has not caught up yet
            if not local.is_learner:
                _log.warn("this shadow was promoted; restart it without --shadow")
            begun = self._clock()
            try:
                await self.compare(voters[turn % len(voters)], voters)
            except (EtcdError, *UNREADABLE) as error:  # tried again
                _log.warn("failed to hash the shadow's data", {"error": str(error)})
            rest_seconds = max(min(2 * rest_seconds, REST_SECONDS_MAX), REST_FACTOR * (self._clock() - begun))

    async def compare(self, voter: Member, voters: list[Member]) -> None:
        """Compare with one voter. If it differs, ask all: the difference is ours only if none agrees."""
        if self._go_hash_seconds and self._clock() >= self._go_hashed_at + self._go_hash_seconds:
            self._go_hashed_at = self._clock()
            await self._compare_hash(voter, voters, await self._hash_kv(0), FromGo.COMPUTED)
            return
        lists = await self._calls.lists(voter.peer_urls or (), ANSWER_SECONDS)
        if not lists:
            return
        # This only saves the shadow a useless hash of its own. The request is harmless in any case.
        if any(info.token_hash for info in lists) and voter.id not in self._poll.go_ids:
            await self._compare_hash(voter, voters, await self._hash_kv(0), FromGo.NOTHING)
        else:
            await self._compare_compaction(voter, voters)
            await self._compare_pages(voter, voters)

    async def _compare_hash(
        self, voter: Member, voters: list[Member], own: KeyValueHash, from_go: FromGo
    ) -> bool:
        """Compare a hash of the history, and return whether that was possible."""
        if not await self._judge(voter, voters, own, partial(self._hash_of, own, from_go)):
            return False
        self.comparisons += 1
        self._cover(own.compact_revision, own.revision)
        return True

    async def _compare_compaction(self, voter: Member, voters: list[Member]) -> None:
        own = self._poll.previous_compaction()
        if own is None or own.revision == self._compared_compaction:
            return
        if await self._compare_hash(voter, voters, own, FromGo.CACHED):
            self._compared_compaction = own.revision

    async def _compare_pages(self, voter: Member, voters: list[Member]) -> None:
        """Go on with the sweep, as far as its end or the first difference."""
        revision, differences = self._revision(), self.differences
        if self._next_key == FIRST_KEY:
            self._sweep_revision = revision
        for _ in range(_PAGES_MAX):
            page = await self._pages.own(self._next_key, revision)
            own = KeyValueHash(page.hash, 0, revision)
            if not await self._judge(voter, voters, own, partial(self._page_of, page)):
                return
            if page.request.range_end == NO_END:
                self._next_key = FIRST_KEY
                self._cover(0, self._sweep_revision)
                break
            self._next_key = page.request.range_end
            if self.differences > differences:
                break
        self.comparisons += 1

    async def _judge(
        self,
        voter: Member,
        voters: list[Member],
        own: KeyValueHash,
        ask: Callable[[Member], Awaitable[PeerHash | None]],
    ) -> bool:
        """Count and log a difference between `own` and the voters. Return whether they could be compared."""
        if (theirs := await ask(voter)) is None or not own.certain:
            return False
        if self.comparisons:
            self.lag_revisions_max = max(self.lag_revisions_max, theirs.revision - self._revision())
        if theirs.hash != own.hash:
            answers = {each.hex_id: answer.hash for each in voters if (answer := await ask(each))}
            if not answers:
                return False
            fields = {"revision": own.revision, "shadow-hash": own.hash, "voter-hashes": answers}
            if own.hash not in answers.values():
                self.differences += 1
                _log.error("the shadow's data differs from the voters'; no alarm is raised", fields)
            elif len(set(answers.values())) > 1:
                _log.warn("the voters' data differs among them; run etcdctl doctor", fields)
        return True

    def _cover(self, after: int, last: int) -> None:
        """Count those of these revisions that are new."""
        if self._compared:
            self.revisions += max(0, last - max(self._compared, after))
        self._compared = max(self._compared, last)

    async def _hash_of(self, own: KeyValueHash, from_go: FromGo, voter: Member) -> PeerHash | None:
        """Return a voter's hash of the same history, or None if it has none now."""
        for url in self._calls.urls_of(voter):
            with suppress(UrlError, CallFailed, EtcdError):
                theirs = await self._poll.fetch(voter.id, parse_url(url), own.revision, HASH_SECONDS, from_go)
                fresh = (
                    await self._poll.uncached(own, PeerAnswer(voter, theirs), HASH_SECONDS, from_go)
                ).hash
                return fresh if fresh and fresh.compact_revision == own.compact_revision else None
            if voter.id in self._poll.go_ids:  # it was reached
                break
        return None

    async def _page_of(self, page: Page, voter: Member) -> PeerHash | None:
        """Return a voter's checksum of the same page. If it gives none, log why, but not each time."""
        try:
            theirs = await self._pages.of_voter(voter, self._cluster.cluster_id, page)
        except CallFailed as error:
            if voter.id not in self._unread:
                fields = {"remote-peer-id": voter.hex_id, "error": str(error)}
                _log.warn("keys not compared with a Go member; only compactions can be", fields)
            self._unread.add(voter.id)
            return None
        self._unread.discard(voter.id)
        return theirs
