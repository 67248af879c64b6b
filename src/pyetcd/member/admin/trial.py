"""`--shadow`: a learner compares its data with the voters', and keeps the score for `etcdctl doctor`.

A shadow cannot raise an alarm. It proposes none (`writes.py`), and it withholds its hashes
(`peer_service.py`), because a Go leader raises CORRUPT for a learner whose hash differs.

A hash reads the whole history. So each comparison asks one voter, and a long rest follows it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count

from pyetcd import logs
from pyetcd.cluster.members import Member
from pyetcd.cluster.membership import Membership
from pyetcd.member.admin.corruption import UNREADABLE
from pyetcd.mvcc.hash import KeyValueHash
from pyetcd.net.urls import UrlError, parse_url
from pyetcd.peer.calls import CallFailed, Calls, PeerHash
from pyetcd.proto.errors import EtcdError

REST_SECONDS_MIN = 1.0  # doubles with each comparison
REST_SECONDS_MAX = 60.0
REST_FACTOR = 50  # however long a comparison takes, the rest is this many times as long
HASH_SECONDS = 600.0

_log = logs.get("member")


class Trial:
    """`revisions` counts those that a comparison has covered. The first one covers none, because the shadow
    may have received that history as a copy."""

    def __init__(
        self,
        cluster: Membership,
        calls: Calls,
        hash_kv: Callable[[int], Awaitable[KeyValueHash]],
        revision: Callable[[], int],
        clock: Callable[[], float],
    ) -> None:
        self.comparisons = 0
        self.differences = 0
        self.revisions = 0
        self.lag_revisions_max = 0
        self._cluster = cluster
        self._calls = calls
        self._hash_kv = hash_kv
        self._revision = revision
        self._clock = clock
        self._compared = 0  # the revision of the latest comparison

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
        own = await self._hash_kv(0)
        if not own.certain or (theirs := await self._ask(voter, own)) is None:
            return
        if theirs.hash != own.hash:
            answers = {each.hex_id: answer.hash for each in voters if (answer := await self._ask(each, own))}
            if not answers:
                return
            fields = {"revision": own.revision, "shadow-hash": own.hash, "voter-hashes": answers}
            if own.hash not in answers.values():
                self.differences += 1
                _log.error("the shadow's data differs from the voters'; no alarm is raised", fields)
            elif len(set(answers.values())) > 1:
                _log.warn("the voters' data differs among them; run etcdctl doctor", fields)
        self.comparisons += 1
        if self._compared:
            self.revisions += own.revision - max(self._compared, own.compact_revision)
        self._compared = own.revision

    async def _ask(self, voter: Member, own: KeyValueHash) -> PeerHash | None:
        """Return a voter's hash of the same history, or None if it has none now."""
        for url in voter.peer_urls or ():
            with suppress(UrlError, CallFailed, EtcdError):
                cluster_id = self._cluster.cluster_id
                theirs = await self._calls.hash_kv(parse_url(url), cluster_id, own.revision, HASH_SECONDS)
                if self._compared:
                    self.lag_revisions_max = max(self.lag_revisions_max, theirs.revision - self._revision())
                return theirs if theirs.compact_revision == own.compact_revision else None
        return None
