"""The protocol of locks and elections, which is that of etcdctl and Go's `concurrency` package.

Each contender puts the key `<name>/<lease ID>`, and the oldest key wins. The others each wait for the
deletion of the key just before their own. The winner watches its own key, to learn of its deletion at once.

Every attempt has its own lease, and ends by revoking it. That removes the key even if the outcome of the put
is unknown, and makes the server refuse a put that arrives late.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from threading import current_thread

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import Feed
from pyetcd.client.aio.leases import REVOKE_SECONDS_MIN, AsyncLease, OnLost
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.turns import Turn
from pyetcd.client.aio.watch import RANGE, WAIT_SECONDS
from pyetcd.client.arguments import to_span
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.ownership import Attempt, recall
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import CANCELED_CODE, DEADLINE_EXCEEDED_CODE

ENQUEUE = Rpc("KV/Txn", repeatable=True)  # its put depends on the key's absence
_READ = Rpc("KV/Txn", repeatable=True)
_NAMES_SHOWN_MAX = 5
_NAME_BYTES_SHOWN_MAX = 100


class Claim(AsyncLease):
    """One attempt to take a lock: a lease, and a key in the queue."""

    def __init__(self, contest: Contest, is_cancelled: Callable[[], bool]) -> None:
        self._contest, self._is_cancelled = contest, is_cancelled
        self._prefix, self._size, self._title = contest.prefix, contest.size, contest.title
        self._watch: Feed | None = None
        self.revision = 0
        self._attempt: Attempt | None = None  # once it has won
        self._is_left_to_expire = False
        super().__init__(contest.connection, contest.ttl)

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
            if len(ahead.items) < self._size:
                return True
            if deadline.passed():
                break
            await self._wait_behind(ahead, deadline)
        return False

    @property
    def is_held_elsewhere(self) -> bool:
        """Whether another thread or task has acquired the lock. Its work may outlive it."""
        task = self._attempt.task if self._attempt and not self._ended.is_set() else None
        return task not in (None, runtime.current_task(), current_thread())

    def hold(self, on_lost: OnLost | None, attempt: Attempt) -> None:
        self._on_lost, self._attempt = on_lost, attempt
        runtime.spawn(self._monitor, "pyetcd-lock")

    def _call_deadline(self) -> Deadline:
        return CancellableDeadline(self._connection.config.timeout, self._is_cancelled)

    async def _read(self, transaction: txn.Txn, deadline: Deadline) -> txn.TxnResult:
        return transaction.decode(await self._connection.call(_READ, transaction.request, deadline))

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
            self._lose("its key was deleted")
        return result[read]._replace(revision=result.revision)

    async def _wait_behind(self, ahead: RangeResult, deadline: Deadline) -> None:
        """Wait until it is worth reading the queue again."""
        await self._wait_for_deletion({item.key for item in ahead.items}, ahead.revision, deadline)

    async def _wait_for_deletion(self, keys: set[bytes], after: int, deadline: Deadline) -> bool:
        """Return True if one of `keys` is deleted after that revision, and False if the wait ends otherwise.

        A reconnection ends it too. The cluster may have been restored, and the watch then skips a deletion.
        """
        span = (min(keys), b"") if len(keys) == 1 else to_span(self._prefix, True, None)
        # Older servers drop a deletion at the compacted revision. Starting early makes that an error.
        watch = runtime._unstarted(Feed, self._connection, span, start_revision=after, only="delete")
        self._watch = watch
        try:
            async with watch:
                while not (
                    self._ended.is_set() or watch.closed or watch.has_reconnected or deadline.passed()
                ):
                    if any(event.key in keys for event in await watch.step(deadline.cap(WAIT_SECONDS))):
                        return True
        except errors.Compacted:
            pass
        except errors.FutureRevision as error:
            self._lose(str(error))
        return False

    async def _monitor(self) -> None:
        """Report the deletion of our key. If the cluster is unreachable, the lease reports the loss."""
        present_at = self.revision
        while not self._ended.is_set():
            try:
                if await self._wait_for_deletion({self.key}, present_at, Deadline()):
                    self._lose("its key was deleted")
                elif not self._ended.is_set():
                    present_at = (await self._predecessors()).revision
            except errors.ClientClosed:
                self._abandon()
            except errors.Unavailable:
                await self._ended.wait(PAUSE_SECONDS_MAX)
            except errors.EtcdError as error:
                self._lose(f"its key cannot be watched: {error}")

    async def _verify(self, deadline: Deadline) -> None:
        if not await self._read(txn.when(self.guard).then(txn.get(self.key)), deadline):
            self._lose("its key was deleted")

    async def _keep_alive(self) -> None:
        try:
            await super()._keep_alive()
        finally:
            self._wake()

    async def _step(self) -> None:
        await super()._step()
        if self._attempt and not self._ended.is_set():  # `_monitor` has been cancelled too
            with suppress(errors.EtcdError):
                await self._verify(Deadline(self._until_renewal()))
            if self._ended.is_set():
                await super()._step()

    def _drop(self) -> None:
        super()._drop()
        if self.revision and self._needs_revoking():
            self._contest.leftover = self

    def _abandon(self) -> None:
        """Unless the closer itself holds the lock, report a loss, and leave the rest of the TTL to stop."""
        attempt = None if self._ended.is_set() or self._connection.is_exiting else self._attempt
        is_own = attempt and attempt in recall(self._contest, attempt.task) and not self.is_held_elsewhere
        if attempt and (attempt.is_block or not is_own):
            self._is_left_to_expire = True
            self._lose("its client was closed while it was in use")
        super()._abandon()

    async def _shut_down(self, deadline: Deadline) -> None:
        if not self._is_left_to_expire:
            await super()._shut_down(deadline)

    def _wake(self) -> None:
        """End the wait of the contender or the monitor."""
        if self._watch is not None:
            self._watch._close()

    def _error(self) -> errors.LockLost:
        what = self._title if self._attempt else f"the place in the queue of {self._title}"
        return errors.LockLost(f"{what} is lost: {self._loss}")


class Contest:
    """What the contenders of one lock object have in common. The oldest `size` keys under `prefix` win."""

    def __init__(self, connection: Connection, name: bytes, value: bytes, ttl: int) -> None:
        self.connection, self.value, self.ttl = connection, value, ttl
        self.prefix, self.title, self.size = name + b"/", title_of("lock", name), 1
        self.claim_type = Claim
        self.leftover: Claim | None = None  # its key may outlast an outage

    async def holders(self, deadline: Deadline | None = None) -> RangeResult:
        read = txn.get(self.prefix, prefix=True, limit=self.size, sort_by="create_revision")
        deadline = deadline or self.connection.deadline()
        return read.decode(await self.connection.call(RANGE, read.request, deadline))

    async def timeout_error(self, timeout: float | None) -> errors.LockTimeout:
        """Return the error, with the names of the holders if the cluster tells them soon."""
        cause = f"{self.title} was not acquired within {timeout} s"
        with suppress(errors.EtcdError):
            cause += _naming((await self.holders(self.connection.cleanup_deadline())).items)
        return errors.LockTimeout(cause, DEADLINE_EXCEEDED_CODE)

    async def revoke_leftover(self) -> None:
        """Remove our key from before an outage. A new leader restarts its TTL, and we would wait for it."""
        if (claim := self.leftover) is not None:
            await claim._try_to_revoke(Deadline(REVOKE_SECONDS_MIN))
            if claim._is_revoked or claim._inherited:
                self.leftover = None


class Contender(Turn):
    """One call of `acquire`, until its release. Those that share a lock object take turns in `line`."""

    def __init__(self, contest: Contest, line: list[Turn]) -> None:
        super().__init__(line, contest.size)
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
                await contest.revoke_leftover()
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
                self.claim._ended.set()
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
