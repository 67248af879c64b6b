"""The protocol of locks and elections, which is that of etcdctl and Go's `concurrency` package.

Each contender puts the key `<name>/<lease ID>`, and the oldest key wins. The others each wait for the
deletion of the key just before their own. The winner watches its own key, to learn of its deletion at once.

Every attempt has its own lease, and ends by revoking it. That removes the key even if the outcome of the put
is unknown, and makes the server refuse a put that arrives late.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from time import monotonic_ns

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import Feed
from pyetcd.client.aio.leases import RENEWALS_PER_TTL, OnLost, given_up
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.tenure import KEY_DELETED, Tenure
from pyetcd.client.aio.turns import Turn
from pyetcd.client.aio.watch import RANGE, WAIT_SECONDS
from pyetcd.client.aio.workers import Job
from pyetcd.client.arguments import to_span
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc
from pyetcd.client.results import Event, KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import ABORTED, CANCELED_CODE, DEADLINE_EXCEEDED_CODE

ENQUEUE = Rpc("KV/Txn", repeatable=True)  # its put depends on the key's absence
_NAMES_SHOWN_MAX = 5
_NAME_BYTES_SHOWN_MAX = 100


class Claim(Tenure):
    """One attempt to take a lock: a lease, and a key in the queue."""

    def __init__(self, contest: Contest, is_cancelled: Callable[[], bool]) -> None:
        self.contest, self._is_cancelled = contest, is_cancelled
        self._prefix, self._size = contest.prefix, contest.size
        self.revision = 0
        self._present_at = 0  # a revision at which the key existed
        self._monitor: Job | None = None  # once it has won
        super().__init__(contest.connection, contest.ttl, contest.title)

    @property
    def key(self) -> bytes:
        return b"%s%x" % (self._prefix, self.id)

    @property
    def guard(self) -> txn.Condition:
        return txn.create_revision(self.key) == self.revision

    async def win(self, value: bytes, deadline: Deadline) -> bool:
        """Join the queue and wait for our turn. Return False if the deadline passes or the claim is lost."""
        try:
            if not (self.lost or self.revision):
                await self._enqueue(value)
        except errors.LeaseNotFound:
            self._lose("its lease has expired")
        while not self.lost:
            ahead = await self._predecessors()
            if self.lost:
                break
            self.contest.check_leases(ahead.items)
            if len(ahead.items) < self._size:
                return True
            if await self._revoke_leftover(ahead):
                continue
            if deadline.passed():
                break
            await self._wait_behind(ahead, deadline)
        return False

    def hold(self, owner: object, on_lost: OnLost | None, *, is_block: bool) -> None:
        self._on_lost, self.is_block, self.owner = on_lost, is_block, owner
        self._watch, self._present_at = None, self.revision
        self._monitor = Job(self._connection, "renewals", self._look_at_key, is_lasting=True)
        self._monitor.run_in(0)

    def _call_deadline(self) -> Deadline:
        return CancellableDeadline(self._connection.config.timeout, self._is_cancelled)

    async def _enqueue(self, value: bytes) -> None:
        read = txn.get(self.key)
        enqueue = txn.when(txn.missing(self.key)).then(txn.put(self.key, value, lease=self)).otherwise(read)
        response = await self._connection.call(ENQUEUE, enqueue.request, self._call_deadline())
        result = enqueue.decode(response)
        self.revision = result.revision if result else result[read].items[0].create_revision

    async def _predecessors(self) -> RangeResult:
        """Read the `_size` keys just before ours. If ours is gone, the claim is lost."""
        read = txn.get(
            self._prefix,
            prefix=True,
            limit=self._size,
            sort_by="create_revision",
            descending=True,
            max_create_revision=self.revision - 1,
        )
        result = await self._read(txn.when(self.guard).then(read).otherwise(read), self._call_deadline())
        if not result:
            self._lose(KEY_DELETED)
        return result[read]._replace(revision=result.revision)

    async def _revoke_leftover(self, ahead: RangeResult) -> bool:
        """Remove a key that this process has given up in an outage. Return whether there was one."""
        for item in ahead.items:
            if lease := given_up(item.lease):
                await lease._try_to_revoke(self._call_deadline())
                return lease._is_revoked
        return False

    async def _wait_behind(self, ahead: RangeResult, deadline: Deadline) -> None:
        """Wait until one of these keys is deleted, or put without a lease."""
        keys = {item.key for item in ahead.items}

        def is_news(events: list[Event]) -> bool:
            return any(event.key in keys and not event.kv.lease for event in events)

        span = (min(keys), b"") if len(keys) == 1 else to_span(self._prefix, True, None)
        await self._wait_for(is_news, span, ahead.revision, deadline)

    async def _look_at_key(self) -> None:
        """Report the deletion of our key. If the cluster is unreachable, the lease reports the loss."""
        assert self._monitor is not None, "only that job runs this"
        seconds: float | None = None
        try:
            if not self._ended.is_set():
                seconds = await self._read_watch(partial(self._monitor.run_in, 0))
        except errors.ClientClosed:
            self._abandon()
        except errors.FutureRevision as error:
            self._lose(str(error))
        except errors.EtcdError as error:
            seconds = PAUSE_SECONDS_MAX
            if not error.retryable:
                self._lose(f"its key cannot be watched: {error}")
        finally:  # also if the worker is cancelled
            if self._ended.is_set():
                self._wake()
            else:  # a stream that was cancelled tells no news
                usual = min(WAIT_SECONDS, self.ttl / RENEWALS_PER_TTL)
                self._monitor.run_in(usual if seconds is None else seconds)

    async def _read_watch(self, on_news: Callable[[], None]) -> float | None:
        """Handle the news of the key's watch. Return how soon to read it again, unless `on_news` tells."""
        watch = self._watch
        if watch is None:
            span, start = (self.key, b""), self._present_at
            watch = self._watch = runtime._unstarted(
                Feed, self._connection, span, start_revision=start, only="delete", on_news=on_news
            )
            self._connection.adopt(watch)
        with suppress(errors.Compacted):
            if await watch.drain():
                self._lose(KEY_DELETED)
            if self._ended.is_set() or not watch.has_reconnected:  # a reconnection may hide a restore
                return watch.pause_seconds
        self._present_at = (await self._predecessors()).revision
        watch._close()
        self._watch = None
        return 0

    def _wind_up(self) -> None:
        super()._wind_up()
        if self._monitor is not None:
            self._monitor.cancel()


class Contest:
    """What the contenders of one lock object have in common. The oldest `size` keys under `prefix` win."""

    def __init__(self, connection: Connection, name: bytes, value: bytes, ttl: int) -> None:
        self.connection, self.value, self.ttl = connection, value, ttl
        self.prefix, self.title, self.size = name + b"/", title_of("lock", name), 1
        self.claim_type = Claim

    async def holders(self, deadline: Deadline | None = None) -> RangeResult:
        read = txn.get(self.prefix, prefix=True, limit=self.size, sort_by="create_revision")
        deadline = deadline or self.connection.deadline()
        holders = read.decode(await self.connection.call(RANGE, read.request, deadline))
        self.check_leases(holders.items)
        return holders

    def check_leases(self, items: list[KeyValue]) -> None:
        """Raise Conflict for a key that would never go. It cannot be skipped, since it may be a holder's."""
        for item in items:
            if not item.lease:
                raise errors.Conflict(
                    f"{self.title} needs its prefix for itself, but {title_of('the key', item.key)} has no "
                    "lease: choose another name, or delete that key if it is a holder's that has stopped",
                    ABORTED,
                )

    async def timeout_error(self, timeout: float | None) -> errors.LockTimeout:
        """Return the error, with the names of the holders if the cluster tells them soon."""
        cause = f"{self.title} was not acquired within {timeout} s"
        with suppress(errors.EtcdError):
            cause += _naming((await self.holders(self.connection.cleanup_deadline())).items)
        return errors.LockTimeout(cause, DEADLINE_EXCEEDED_CODE)


class Contender(Turn):
    """One call of `acquire`, until its release. Those that share a lock object take turns in `line`."""

    def __init__(self, contest: Contest, line: list[Turn], *, is_block: bool) -> None:
        super().__init__(line, contest.size)
        self.caller, self.asked_at, self.is_block = runtime.current_task(), monotonic_ns(), is_block
        self.claim: Claim | None = None
        self.error: errors.EtcdError | None = None  # why the wait was cancelled
        self._contest = contest
        self._undecided = [True]  # popping is atomic, and needs no lock that a signal handler could wait for

    def is_cancelled(self) -> bool:
        return self.error is not None

    async def contend(self, deadline: Deadline) -> Claim | None:
        """Wait for the turn, and return a claim that has won. If its key is lost, join the queue again."""
        contest, has_warned = self._contest, False
        contest.connection.adopt(self)
        if not await self.wait(deadline) or self.is_cancelled():
            return None
        while True:
            claim = self.claim or runtime._unstarted(contest.claim_type, contest, self.is_cancelled)
            self.claim = claim
            try:
                await claim._start()
                if await claim.win(contest.value, deadline):
                    return claim
                if deadline.passed():
                    return None
            except errors.Unavailable as error:
                if self.is_cancelled():
                    return None
                if deadline.passed() or not contest.connection.has_been_served:
                    raise
                if not has_warned:
                    has_warned = True
                    logger().warning("still waiting for %s: %s", contest.title, error)
                await runtime.sleep(deadline.cap(PAUSE_SECONDS_MAX))
            if claim.lost:
                await claim._discard()
                self.claim = None

    def decide(self) -> bool:
        """Return True only the first time. This settles a race between winning and being cancelled."""
        try:
            return self._undecided.pop()
        except IndexError:
            return False

    def cancel(self, error: errors.EtcdError) -> bool:
        """Make the call raise `error`. Return False if it has already got the lock."""
        if self.decide():
            self.error = error
            self.wake()
            if self.claim is not None:
                self.claim._end()
        return self.is_cancelled()

    async def withdraw(self) -> None:
        """Like `step_aside`, but wait briefly for the key's removal, since the program may end next."""
        with Finally(self.step_aside):
            if self.claim is not None:
                await self.claim._discard()

    def step_aside(self) -> None:
        """Give up the claim and the turn, from any state. The lease is revoked in the background."""
        if self.claim is not None:
            self.claim._drop()
        self.leave()

    def _abandon(self) -> None:
        self.cancel(errors.ClientClosed("the client is closed", CANCELED_CODE))

    async def _shut_down(self, deadline: Deadline) -> None:
        """Do nothing: the client revokes the claim as it does any lease."""

    def _after_fork(self) -> None:
        """Do nothing: the child has a line of its own."""


def title_of(kind: str, name: bytes) -> str:
    return f"{kind} {name.decode(errors='backslashreplace')!r}"


def _naming(holders: list[KeyValue]) -> str:
    """Return the end of a message that names the holders, or "" if none has a name."""
    names = [item.value[:_NAME_BYTES_SHOWN_MAX] for item in holders if item.value][:_NAMES_SHOWN_MAX]
    if not names:
        return ""
    listed = ", ".join(repr(name.decode(errors="backslashreplace")) for name in names)
    others = len(holders) - len(names)
    return f": it is held by {listed}" + (f" and {others} more" if others else "")
