"""A mirror of a prefix, as programs see it. `_replica` holds its state, and `_follower` updates it."""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, KeysView, ValuesView
from functools import partial
from typing import NoReturn, Self

from pyetcd.client import forks
from pyetcd.client._mirrored import KeyMapping, MirrorSnapshot
from pyetcd.client.aio import runtime
from pyetcd.client.aio._follower import Follower
from pyetcd.client.aio._replica import AsyncChanges, Replica
from pyetcd.client.aio.key_space import _PagedKeySpace
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_wait
from pyetcd.client.log import logger
from pyetcd.client.results import Change, KeyValue
from pyetcd.net.dialing import Deadline

OnChange = Callable[[Change], object]


class AsyncMirror(KeyMapping, runtime.Startable):
    """A read-only mapping of the keys under a prefix, which stays current until it or its client is closed.

    Each read sees one revision, and makes no request. For several reads of the same revision, take a
    `snapshot`. During an outage, and once it is closed, the mirror keeps its last state.
    """

    def __init__(
        self,
        client: _PagedKeySpace,
        prefix: Data,
        on_change: OnChange | None,
        page_size: int,
        timeout: float | None,
    ) -> None:
        if on_change is not None and not runtime.can_invoke(on_change):
            raise TypeError(
                f"on_change must be a function (a coroutine function only with asyncio), not {on_change!r}"
            )
        self._client = client
        self._prefix = to_bytes(prefix, "prefix")
        self._on_change = on_change
        self._page_size = to_integer(page_size, "page_size", 1)
        self._timeout = to_wait(timeout)
        self._follower = Follower(client, self._prefix, page_size)
        self._starting = runtime.Mutex()
        super().__init__()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._prefix!r} at revision {self._follower.replica.revision}>"

    def __hash__(self) -> int:
        """Hash by identity, unlike other mappings, because `asyncio.gather` hashes what it awaits."""
        return id(self)

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a mirror: pass the client, or the mirror's snapshot")

    @property
    def revision(self) -> int:
        """The revision whose state the mirror shows. It falls only if the cluster is restored."""
        return self._replica().revision

    @property
    def connected(self) -> bool:
        """Whether a member is sending the mirror its changes."""
        self._replica()
        return self._follower.connected

    def snapshot(self) -> MirrorSnapshot:
        """Return the current state with its revision. The first call after a change copies the mapping."""
        return self._replica().snapshot()

    def changes(self) -> AsyncChanges:
        """Return an iterator over the current state and each later change."""
        return AsyncChanges(self._replica())

    async def wait_revision(self, revision: int, timeout: float | None = None) -> bool:
        """Wait until the mirror has reached `revision`. Return False after `timeout`, or if it is closed."""
        revision, deadline = to_integer(revision, "revision"), Deadline(to_wait(timeout))
        self._replica()
        return await self._follower.wait_revision(revision, deadline)

    async def close(self) -> None:
        """Stop following the store. This ends all waits and iterations, and drops their unread changes."""
        forks.notice()
        await self._follower.stop()

    def __len__(self) -> int:
        replica = self._replica()
        with replica.lock:
            return len(replica.items)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.snapshot())

    def keys(self) -> KeysView[bytes]:
        return self.snapshot().keys()

    def values(self) -> ValuesView[KeyValue]:
        return self.snapshot().values()

    def items(self) -> ItemsView[bytes, KeyValue]:
        return self.snapshot().items()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def _find(self, key: bytes) -> KeyValue | None:
        replica = self._replica()
        with replica.lock:
            return replica.items.get(key)

    def _replica(self) -> Replica:
        """Return the loaded state. In a forked child, a blocking mirror loads it first."""
        forks.notice()
        replica = self._follower.replica
        if not replica.revision:
            runtime.Startable.__init__(self)
        if not replica.revision:
            raise RuntimeError("the mirror has not been loaded yet: it must be awaited")
        return replica

    async def _start(self) -> Self:
        forks.notice()
        await self._starting.acquire(None)
        try:
            if not self._follower.replica.revision:
                self._client._connection.adopt(self)
                await self._follower.start(self._timeout)
                if self._on_change is not None:
                    runtime.spawn(partial(self._report, self.changes(), self._on_change), "pyetcd-on-change")
                runtime.spawn(self._run, "pyetcd-mirror")
        finally:
            self._starting.release()
        return self

    async def _run(self) -> None:
        """Follow the store. This keeps the mirror alive, so that its client can close it."""
        await self._follower.run()

    async def _report(self, changes: AsyncChanges, on_change: OnChange) -> None:
        async for change in changes:
            try:
                await runtime.invoke(on_change, change)
            except BaseException as error:
                if runtime._must_propagate(error):
                    raise
                logger().exception(
                    "on_change of the mirror of %r has failed at revision %d", self._prefix, change.revision
                )

    def _abandon(self) -> None:
        self._follower.replica.ended.set()

    async def _shut_down(self, deadline: Deadline) -> None:
        await self.close()

    def _after_fork(self) -> None:
        """Leave the state to the parent, whose thread may have been halfway through a change."""
        inherited = self._follower.replica
        if not inherited.ended.is_set():
            inherited.is_inherited = True
            inherited.ended.set()  # a greenlet, unlike a thread, survives a fork
            self._follower = Follower(self._client, self._prefix, self._page_size)
            self._starting, self._on_change = runtime.Mutex(), None
