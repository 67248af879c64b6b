"""A mirror of a prefix, as programs see it. `mirror_state` holds it, and `mirror_updater` updates it."""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, KeysView, ValuesView
from contextlib import suppress
from functools import partial
from typing import NoReturn, Self
from weakref import WeakValueDictionary

from pyetcd.client import forks
from pyetcd.client.aio import runtime
from pyetcd.client.aio.balancer import ONE_ADDRESS_PATIENCE
from pyetcd.client.aio.callbacks import OnState, call_back, checked
from pyetcd.client.aio.key_space import PagedKeySpace
from pyetcd.client.aio.mirror_state import AsyncChanges, MirrorState
from pyetcd.client.aio.mirror_updater import MirrorUpdater
from pyetcd.client.aio.owned import Finally, Owned, drops_on_error
from pyetcd.client.aio.turns import Turn
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_wait
from pyetcd.client.log import logger
from pyetcd.client.mirrored import KeyMapping, MirrorSnapshot
from pyetcd.client.results import Change, KeyValue
from pyetcd.net.dialing import Deadline

OnChange = Callable[[Change], object]


class AsyncMirror(KeyMapping, Owned):
    """A read-only mapping of the keys under a prefix, which stays current until it or its client is closed.

    Each read sees one revision, and makes no request. For several reads of the same revision, take a
    `snapshot`. During an outage, and once it is closed, the mirror keeps its last state.
    """

    def __init__(
        self,
        client: PagedKeySpace,
        prefix: Data,
        on_change: OnChange | None,
        page_size: int,
        timeout: float | None,
        on_connected: OnState | None = None,
    ) -> None:
        self._client = client
        self._prefix = to_bytes(prefix, "prefix")
        self._on_change = checked(on_change, "on_change")
        self._on_connected = checked(on_connected, "on_connected")
        self._page_size = to_integer(page_size, "page_size", 1)
        self._timeout = to_wait(timeout)
        self._updater = MirrorUpdater(client, self._prefix, page_size, MirrorState())
        self._starters: list[Turn] = []
        self._has_started = False  # in this process
        super().__init__()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._prefix!r} at revision {self._updater.state.revision}>"

    def __hash__(self) -> int:
        """Hash by identity, unlike other mappings, because `asyncio.gather` hashes what it awaits."""
        return id(self)

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a mirror: pass the client, or the mirror's snapshot")

    @property
    def revision(self) -> int:
        """The revision whose state the mirror shows. It falls only if the cluster is restored."""
        return self._state().revision

    @property
    def connected(self) -> bool:
        """Whether a member is sending the mirror its changes."""
        self._state()
        return self._updater.connected

    def snapshot(self) -> MirrorSnapshot:
        """Return the current state with its revision. The first call after a change copies the mapping."""
        return self._state().snapshot()

    def changes(self) -> AsyncChanges:
        """Return an iterator over the current state and each later change."""
        return AsyncChanges(self._state())

    async def wait_revision(self, revision: int, timeout: float | None = None) -> bool:
        """Wait until the mirror is connected and has reached `revision`. Return False after `timeout`."""
        revision, deadline = to_integer(revision, "revision"), Deadline(to_wait(timeout))
        self._state()
        return await self._updater.wait_revision(revision, deadline)

    @drops_on_error
    async def close(self) -> None:
        """Stop following the store. This ends all waits and iterations, and drops their unread changes."""
        forks.notice()
        self._note_use()
        self._updater.stop()

    def __len__(self) -> int:
        state = self._state()
        with state.lock:
            return len(state.items)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.snapshot())

    def keys(self) -> KeysView[bytes]:
        """Return the keys of the current snapshot."""
        return self.snapshot().keys()

    def values(self) -> ValuesView[KeyValue]:
        """Return the values of the current snapshot."""
        return self.snapshot().values()

    def items(self) -> ItemsView[bytes, KeyValue]:
        """Return the items of the current snapshot."""
        return self.snapshot().items()

    async def _leave_block(self, *, has_raised: bool) -> None:
        await self.close()

    def _drop(self) -> None:
        forks.notice()
        if self._updater.state.revision:
            self._updater.stop()
        elif not self._starters:  # its start can be tried again
            self._updater.close_feed()

    def _find(self, key: bytes) -> KeyValue | None:
        state = self._state()
        with state.lock:
            return state.items.get(key)

    def _state(self) -> MirrorState:
        """Return the loaded state. In a forked child, a blocking mirror starts again first."""
        forks.notice()
        if not self._has_started:
            self._restart()
        if not self._has_started:
            raise RuntimeError("the mirror has not been loaded yet: it must be awaited")
        return self._updater.state

    async def _start(self) -> Self:
        forks.notice()
        self._note_use()
        if self._updater.state.revision:
            return await self._start_in_turn()
        return await self._start_first()

    @drops_on_error
    async def _start_first(self) -> Self:
        return await self._start_in_turn()

    async def _start_in_turn(self) -> Self:
        turn = Turn(self._starters)
        with Finally(turn.leave):
            await turn.wait(Deadline())
            if not self._has_started:
                await (self._resume() if self._updater.state.revision else self._load())
        return self

    async def _load(self) -> None:
        self._client._connection.adopt(self)
        await self._updater.start(self._timeout)
        self._has_started = True
        if self._on_change or self._on_connected:
            _with_callbacks[id(self)] = self
        if self._on_change is not None:
            runtime.spawn(partial(self._report, self.changes(), self._on_change), "pyetcd-on-change")
        if self._on_connected is not None:
            self._updater.report_to(self._on_connected)
        runtime.spawn(self._run, "pyetcd-mirror")

    async def _resume(self) -> None:
        """Follow the store in a forked child. The inherited keys may be old, so wait briefly for new ones."""
        _warn_of_fork()  # a fork from C has run no hook
        runtime.spawn(self._run, "pyetcd-mirror")
        try:
            seconds = ONE_ADDRESS_PATIENCE * self._client._connection.config.failover_timeout
            await self._updater.has_tried.wait(seconds)
        finally:
            self._has_started = True

    async def _run(self) -> None:
        """Follow the store. This keeps the mirror alive, so that its client can close it."""
        await self._updater.run()

    async def _report(self, changes: AsyncChanges, on_change: OnChange) -> None:
        failure = "on_change of the mirror of %r has failed at revision %d"
        async for change in changes:
            await call_back(on_change, change, failure, self._prefix, change.revision)

    def _abandon(self) -> None:
        self._updater.state.ended.set()

    async def _shut_down(self, deadline: Deadline) -> None:
        await self.close()

    def _after_fork(self) -> None:
        """Keep the keys, and leave the callbacks and the iterators to the parent."""
        inherited = self._updater.state
        if not inherited.ended.is_set():
            self._updater = MirrorUpdater(self._client, self._prefix, self._page_size, inherited.hand_over())
            self._starters, self._has_started = [], False
            self._on_change = self._on_connected = None


_with_callbacks: WeakValueDictionary[int, AsyncMirror] = WeakValueDictionary()


def _warn_of_fork() -> None:
    """Warn once of each mirror with callbacks. The parent does, because a child may never read the mirror."""
    with suppress(KeyError):
        while True:
            _, mirror = _with_callbacks.popitem()
            if not mirror._updater.state.ended.is_set():
                logger().warning(
                    "the callbacks of the mirror of %r do not run in forked processes: "
                    "if those need them, create the mirror after the fork",
                    mirror._prefix,
                )


forks._register(before=_warn_of_fork)
