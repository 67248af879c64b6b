"""Follows the leader of an election."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Any, NoReturn

from pyetcd.client import errors, txn
from pyetcd.client.aio.lock_protocol import Contest
from pyetcd.client.aio.watch import RANGE, AsyncWatch
from pyetcd.client.arguments import to_span
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.results import KeyValue


class AsyncObserver(AsyncGenerator[KeyValue | None]):
    """The generator that `observe` returns. Unlike a native one, it can be closed while its reader waits."""

    def __init__(self, contest: Contest) -> None:
        self._contest = contest
        self._watch: AsyncWatch | None = None
        self._candidates: dict[bytes, KeyValue] = {}
        self._leader: KeyValue | None = None
        self._has_started = self._closed = False

    async def asend(self, value: None, /) -> KeyValue | None:
        while not self._closed:
            try:
                leader = await self._next_leader()
            except errors.Compacted:
                self._watch = None
                continue
            except errors.EtcdError:
                if self._closed:
                    break
                await self.aclose()
                raise
            is_news = leader != self._leader or not self._has_started
            if is_news and not self._closed:
                self._leader, self._has_started = leader, True
                return leader
        await self.aclose()  # the watch may have started after the first close
        raise StopAsyncIteration

    async def athrow(self, error: Any, value: Any = None, traceback: Any = None, /) -> NoReturn:
        await self.aclose()
        raise value if isinstance(value, BaseException) else error

    async def aclose(self) -> None:
        """End the iteration. This also wakes a reader that is waiting for a change."""
        self._closed = True
        watch = self._watch
        if watch is not None:
            await watch.close()

    async def _next_leader(self) -> KeyValue | None:
        """Return the leader after the next batch of changes, or the current one if there is no watch yet."""
        if self._watch is None:
            connection, prefix = self._contest.connection, self._contest.prefix
            deadline = CancellableDeadline(connection.config.timeout, lambda: self._closed)
            read = txn.get(prefix, prefix=True)
            listed = read.decode(await connection.call(RANGE, read.request, deadline))
            self._candidates = {item.key: item for item in listed.items}
            self._watch = await AsyncWatch(connection, to_span(prefix, True, None), listed.revision + 1)
        else:
            for event in await self._watch.batch():
                if event.type == "put":
                    self._candidates[event.key] = event.kv
                else:
                    del self._candidates[event.key]
            if self._watch.closed:  # with the client
                self._closed = True
        leader = min(self._candidates.values(), key=lambda item: item.create_revision, default=None)
        self._contest.check_leases([leader] if leader else [])
        return leader
