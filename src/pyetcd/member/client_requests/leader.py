"""Forwards requests that need the leader but bypass the log. As in etcd, they travel over peer HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from pyetcd.member.peer.answers import CallFailed
from pyetcd.net.urls import Url, UrlError, parse_urls
from pyetcd.proto import errors
from pyetcd.raft import Node
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership

ASKED_AT_ONCE: Final = 64
RETRY_SECONDS: Final = 0.05


class WeLead(Exception):
    """This member has become the leader, so the request must be served locally."""


class Leader:
    """Sends requests to the current leader. Use it only on the loop. `rank` is `UrlOrder.rank`."""

    def __init__(
        self, cluster: Membership, node: Node, timeout_seconds: float, rank: Callable[[str], int]
    ) -> None:
        self._rank = rank
        self._cluster = cluster
        self._node = node
        self._timeout_seconds = timeout_seconds
        self._changed = asyncio.Event()
        self._room = asyncio.Semaphore(ASKED_AT_ONCE)
        self._urgent_room = asyncio.Semaphore(ASKED_AT_ONCE)
        self._repeatable: dict[asyncio.Timeout, int] = {}  # requests under way, and whom each has asked
        self._known: Member | None = None  # the leader whose URLs were parsed last; members are immutable
        self._known_urls: list[Url] = []

    def changed(self) -> None:
        """Wake the requests that wait for a leader."""
        self._changed.set()

    def follow_leader(self) -> None:
        """Abort the repeatable requests to former leaders, so that they go to the present one."""
        for attempt, asked in self._repeatable.items():
            if asked != self._node.lead and not attempt.expired():
                attempt.reschedule(0)

    async def ask[T](
        self,
        question: Callable[[Url], Awaitable[T]],
        is_repeatable: bool = False,
        is_urgent: bool = False,
        room: asyncio.Semaphore | None = None,
    ) -> T:
        """Call `question` with the leader's URLs until it succeeds.

        CallFailed causes a retry, so `question` may raise it only if a retry is safe. Its other errors
        propagate. If it `is_repeatable`, it may also be cancelled at any moment and called again. One that
        `is_urgent` never queues behind others, which may wait for the leader's disk. One that brings its
        own `room` queues only there. Raises WeLead, or NO_LEADER or TIMEOUT when the time is up.
        """
        if room is None:
            room = self._urgent_room if is_urgent else self._room
        try:
            async with asyncio.timeout(self._timeout_seconds), room:
                while True:
                    urls = await self._urls()
                    attempt = asyncio.timeout(None)
                    try:
                        async with attempt:
                            if is_repeatable:
                                self._repeatable[attempt] = self._node.lead
                            for url in urls:
                                with suppress(CallFailed):
                                    return await question(url)
                            await asyncio.sleep(RETRY_SECONDS)
                    except TimeoutError:
                        continue  # `follow_leader` has aborted it
                    finally:
                        self._repeatable.pop(attempt, None)
                        del attempt  # it holds the task, whose error would hold this frame
        except TimeoutError:
            raise (errors.TIMEOUT if self._node.lead else errors.NO_LEADER) from None

    async def _urls(self) -> list[Url]:
        while (leader := self._cluster.members.get(self._node.lead)) is None:
            self._changed.clear()
            await self._changed.wait()
        if leader.id == self._cluster.local_id:
            raise WeLead
        if leader is not self._known:
            try:
                self._known_urls = list(parse_urls(leader.peer_urls or ()))
            except UrlError:
                raise errors.NO_LEADER from None
            self._known = leader
        return sorted(self._known_urls, key=lambda url: self._rank(url.text))
