"""A key that is put back whenever it is missing.

No registration has a thread or task of its own. When its watch or its lease has news, a shared worker runs
`_reconcile`. `registered_key` does the writing.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import NoReturn, Self

from pyetcd.client import errors, forks
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import Listener, OnState, checked
from pyetcd.client.aio.feed import Attempts, Feed
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.lasting_lease import LastingLease
from pyetcd.client.aio.owned import Owned, drops_on_error
from pyetcd.client.aio.registered_key import RegisteredKey
from pyetcd.client.aio.workers import Job
from pyetcd.client.arguments import Data, Ttl, to_bytes, to_key, to_seconds, to_ttl
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import ABORTED, CANCELED_CODE

CHECK_SECONDS = 5.0  # between looks without news, in case a watch's stream has failed to tell
ATTEMPT_SECONDS_MIN = 1.0  # a shorter attempt would report an outage where there is none


class _State(Enum):
    NEW = auto()  # it has not been awaited
    RUNNING = auto()
    WITHOUT_LOOP = auto()  # its event loop has ended, and `update` resumes it in another
    ENDED = auto()  # it is closed, or belongs to the parent process


class AsyncRegistration(Owned):
    """A key that exists until this or its client is closed. It is no lock: nothing stops when it is gone.

    The key comes back after a lost lease or a deletion. If another process has put it meanwhile, the
    registration waits until it is free again. A forked child neither keeps nor removes the key.
    """

    _stored: RegisteredKey  # once it has started

    def __init__(
        self,
        client: AsyncKeySpace,
        key: Data,
        value: Data,
        ttl: Ttl,
        timeout: float | None,
        on_connected: OnState | None = None,
        on_registered: OnState | None = None,
    ) -> None:
        self.key = to_key(key)
        value, ttl = to_bytes(value, "value"), to_ttl(ttl)
        self._connection = client._connection
        self._timeout = self._connection.config.timeout + ttl if timeout is None else to_seconds(timeout)
        self._ended = runtime.Flag()
        self._reactor: object = None  # once it has started
        self._subject = f"the registration of {self.key!r}"
        self._new_key = partial(RegisteredKey, client, self.key, value, ttl, self._ended, self._subject)

        self._feed: Feed | None = None
        self._checked_link: object = None  # of the watch when the key was last read
        self._has_changed = False  # the key, since then

        self._upkeep: Job | None = None  # once the key has been put
        self._attempts = Attempts(self._ended, self._subject)
        self._pause = Deadline(0)  # after a failed attempt

        self._on_connected = checked(on_connected, "on_connected")
        self._on_registered = checked(on_registered, "on_registered")
        self._listeners: list[Listener] = []
        self._expiry: Job | None = None  # if the application listens to `registered`
        super().__init__()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a registration: it belongs to the process that made it")

    @property
    def registered(self) -> bool:
        """Whether the key exists and is ours, as far as the client knows. This makes no call."""
        return self._state is _State.RUNNING and self._stored.seconds_left > 0

    @property
    def connected(self) -> bool:
        """Whether a member is telling the registration what happens to its key."""
        feed = self._feed
        if self._state is not _State.RUNNING or feed is None:
            return False
        return feed.is_live and feed.link == self._checked_link

    async def update(self, value: Data, *, timeout: float | None = None) -> bool:
        """Change the key's value, and return whether that is confirmed.

        If the cluster is away or the key is taken, the value is written as soon as possible. If the server
        refuses it, the error is raised and the former value stays.
        """
        value, deadline = to_bytes(value, "value"), self._connection.deadline(timeout)
        await self._start()
        is_confirmed = await self._stored.update(value, deadline)
        if not is_confirmed:
            self._reconcile_soon()
        return is_confirmed

    @drops_on_error
    async def close(self) -> None:
        """Remove the key if it is still ours. If etcd is unreachable, it expires."""
        self._note_use()
        self._stop()
        for lease in self._leases[::-1]:
            await lease._discard()

    async def _leave_block(self, *, has_raised: bool) -> None:
        await self.close()

    def _drop(self) -> None:
        self._stop()
        for lease in self._leases:
            lease._drop()

    def _stop(self) -> None:
        forks.notice()
        self._abandon()
        if feed := self._feed:
            feed._close()

    @property
    def _leases(self) -> list[LastingLease]:
        return [] if self._reactor is None else self._stored.leases

    @property
    def _state(self) -> _State:
        forks.notice()
        if self._ended.is_set():
            return _State.ENDED
        if self._reactor is None:
            return _State.NEW
        return _State.WITHOUT_LOOP if runtime._is_gone(self._reactor) else _State.RUNNING

    async def _start(self) -> Self:
        self._note_use()
        self._connection.check_open()
        match self._state:
            case _State.NEW:
                return await self._start_first()
            case _State.WITHOUT_LOOP:
                self._change_loop()
            case _State.ENDED:
                raise RuntimeError(f"{self._subject} is closed, or belongs to the parent process")
        return self

    @drops_on_error
    async def _start_first(self) -> Self:
        # Only now, because the cycle would delay the warning about a forgotten `await`.
        self._stored = self._new_key(on_change=self._report, on_renewal=self._reconcile_soon)
        self._reactor = runtime.current_reactor()
        self._connection.adopt(self)
        try:
            await self._register(Deadline(self._timeout))
        except BaseException:
            await self.close()  # this waits for the key's removal, since the program may end next
            raise
        self._start_upkeep()
        return self

    def _change_loop(self) -> None:
        """Go on in the current event loop. The watch and the renewals have ended with the former one."""
        for lease in self._leases:
            lease._lose("its event loop has ended")
        self._reactor, self._feed, self._listeners = runtime.current_reactor(), None, []
        self._start_upkeep()

    async def _register(self, deadline: Deadline) -> None:
        """Put the key for the first time. A crashed predecessor may still have it for its TTL."""
        while not self._ended.is_set():
            seconds = max(deadline.cap(self._connection.config.timeout), ATTEMPT_SECONDS_MIN)
            try:
                attempt = Deadline(seconds)
                self._checked_link = (await self._open_feed(seconds)).link
                if await self._stored.put(attempt):
                    return
                if deadline.passed():
                    cause = f"{self.key!r} belongs to someone else, and was not free within {self._timeout} s"
                    raise errors.Conflict(cause, ABORTED)
            except (errors.Unavailable, errors.OutcomeUnknown) as error:
                if deadline.passed():
                    raise
                logger().warning("still waiting to register %r: %s", self.key, error)
            await self._ended.wait(deadline.cap(PAUSE_SECONDS_MAX))
        raise errors.ClientClosed("the registration or its client is closed", CANCELED_CODE)

    def _start_upkeep(self) -> None:
        self._listen("on_connected", self._on_connected, lambda: self.connected)
        self._listen("on_registered", self._on_registered, lambda: self.registered)
        if self._on_registered is not None:
            self._expiry = Job(self._connection, "callbacks", self._report_expiry)
        self._upkeep = Job(self._connection, "registrations", self._run_upkeep)
        self._reconcile_soon()

    def _listen(self, name: str, callback: OnState | None, read: Callable[[], bool]) -> None:
        if callback is not None:
            subject = f"{name} of {self._subject}"
            self._listeners.append(Listener(self._connection, read, callback, self._ended, subject))

    def _reconcile_soon(self) -> None:
        """Tell the application what has changed, and have a worker see to the key. This never waits."""
        self._report()
        if self._upkeep is not None and not self._ended.is_set():
            self._upkeep.run_in(0)

    def _report(self) -> None:
        for listener in self._listeners:
            listener.look()
        if self._expiry is not None and self.registered:
            self._expiry.run_in(self._stored.seconds_left)

    async def _report_expiry(self) -> None:
        """Notice that the TTL has passed, while the other workers wait for the cluster."""
        self._report()

    async def _run_upkeep(self) -> None:
        """Reconcile unless a failure asks for a pause, and plan the next run."""
        assert self._upkeep is not None, "only that job runs this"
        if self._pause.passed() and not self._ended.is_set():
            self._pause = Deadline(await self._attempts.make(self._reconcile))
        if not self._ended.is_set():
            self._report()
            seconds = self._pause.left() or (self._feed.pause_seconds if self._feed else None)
            self._upkeep.run_in(CHECK_SECONDS if seconds is None else seconds)

    async def _open_feed(self, timeout: float | None = None) -> Feed:
        """Return the key's watch, and start it if there is none."""
        feed = self._feed
        if feed is None:
            span, on_news = (self.key, b""), self._reconcile_soon
            feed = runtime._unstarted(
                Feed, self._connection, span, timeout, skips_outages=True, on_news=on_news
            )
            self._feed = await feed._start()
            if self._ended.is_set():  # `close` may have missed it
                await feed.close()
        return feed

    async def _reconcile(self) -> None:
        """Put the key right after each of its events, and each reconnection, which may hide a restore."""
        feed = await self._open_feed()
        try:
            self._has_changed |= await feed.drain()
        except errors.EtcdError:
            self._feed = self._checked_link = None
            raise
        self._report()
        link, is_settled = feed.link, self._stored.is_taken or self._stored.is_written()
        if link is not None and (self._has_changed or link != self._checked_link or not is_settled):
            await self._stored.put(self._connection.deadline())
            self._checked_link, self._has_changed = link, False

    def _abandon(self) -> None:
        self._ended.set()
        for job in filter(None, (self._upkeep, self._expiry)):
            job.cancel()

    async def _shut_down(self, deadline: Deadline) -> None:
        """Do nothing: the client ends the leases and the watch as it does any others."""

    def _after_fork(self) -> None:
        self._ended.set()
