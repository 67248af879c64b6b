"""The client object. It imports leases, locks, mirrors and administration on first use."""

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Literal, Self, Unpack, overload

from pyetcd.client import codec, errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.transaction import AsyncTransaction, transact
from pyetcd.client.aio.watch import RANGE, AsyncWatch
from pyetcd.client.arguments import (
    Data,
    HasLeaseId,
    PageOptions,
    RangeOptions,
    Ttl,
    to_bytes,
    to_integer,
    to_key,
    to_span,
    to_ttl,
)
from pyetcd.client.config import Config, Options, merge
from pyetcd.client.policy import RESPONDS, Rpc
from pyetcd.client.results import DeleteResult, KeyValue, PutResult, RangeResult
from pyetcd.client.txn import Condition, Operation, Txn, TxnResult

if TYPE_CHECKING:
    from pyetcd.client.aio.admin import AsyncAuth, AsyncCluster, AsyncMaintenance
    from pyetcd.client.aio.callbacks import OnState
    from pyetcd.client.aio.counter import AsyncCounter
    from pyetcd.client.aio.election import AsyncElection
    from pyetcd.client.aio.leases import AsyncLease, AsyncLeases, OnLost
    from pyetcd.client.aio.locks import AsyncLock
    from pyetcd.client.aio.mirror import AsyncMirror, OnChange
    from pyetcd.client.aio.registration import AsyncRegistration
    from pyetcd.client.aio.semaphore import AsyncSemaphore
    from pyetcd.client.aio.settings import AsyncSettings
    from pyetcd.client.aio.shards import AsyncShards
    from pyetcd.client.aio.work_queue import AsyncQueue


LOCAL_RANGE = Rpc("KV/Range", RESPONDS, repeatable=True)
PUT = Rpc("KV/Put")
DELETE = Rpc("KV/DeleteRange")
TXN = Rpc("KV/Txn")
READ_ONLY_TXN = Rpc("KV/Txn", repeatable=True)
COMPACT = Rpc("KV/Compact")
PAGE_SIZE = 1000
LOCK_TTL = 10
RECEIPTS = b"receipts/"


def connect_async(endpoints: str | Sequence[str] | None = None, **options: Unpack[Options]) -> AsyncClient:
    """Return a client for the cluster at `endpoints`. It connects on first use.

    Endpoints look like `host:2379`, `https://host:2379` or `unix://path`, in a list or separated by commas.
    Without them, the client takes its settings from etcdctl's `ETCDCTL_*` variables, and defaults to
    `127.0.0.1:2379`.
    """
    return AsyncClient(endpoints, **options)


class AsyncClient(runtime.Startable):
    """A client for one etcd cluster. Create one and share it; it also works after a fork.

    It can be pickled for another process, where it connects anew. The pickle holds its credentials.

    Keys and values are bytes, and text is encoded as UTF-8. These arguments recur:

    * `prefix=True` selects all keys that start with `key`, and `end` selects the range `[key, end)`.
    * `revision` reads a past state, and raises Compacted if that is gone.
    * `serializable=True` reads from one member. That works without a quorum, but may be out of date.
    * `timeout` replaces the client's limit for a request and its retries, in seconds.

    A call that reaches no member raises Unavailable. An unconfirmed write raises OutcomeUnknown.
    """

    def __init__(self, endpoints: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        self.config = Config(endpoints, options)
        self._connection = Connection(self.config)
        super().__init__()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {','.join(self.endpoints)}>"

    @property
    def endpoints(self) -> builtins.list[str]:
        """The endpoints in use. With `auto_sync_interval`, they follow the member list."""
        return [target.endpoint for target in self.config.targets]

    def at(self, endpoints: str | Sequence[str], **options: Unpack[Options]) -> Self:
        """Return a separate client for other endpoints, with this one's options as defaults.

        It does not inherit `auto_sync_interval`, so that it stays with those endpoints.
        """
        return type(self)(endpoints, **merge(self.config.member_options, options))

    async def close(self, *, timeout: float | None = None) -> None:
        """End all watches, release the locks, revoke the leases that are kept alive, and disconnect.

        A lock that may still be in use is reported as lost, and left to expire. So is, without a report, what
        cannot be revoked within `timeout`. By default, an outage delays this call by about two seconds.
        """
        await self._connection.close(timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    # Reading

    async def get(
        self, key: Data, *, revision: int = 0, serializable: bool = False, timeout: float | None = None
    ) -> KeyValue | None:
        """Return a key with its value and revisions, or None if it does not exist."""
        if revision or serializable:
            request = txn.get(key, revision=revision, serializable=serializable).request
        else:
            request = codec.span(to_key(key), b"")
        rpc, connection = LOCAL_RANGE if serializable else RANGE, self._connection
        return codec.first_key_value(await connection.call(rpc, request, connection.deadline(timeout)))

    @overload
    async def get_text(self, key: Data, *, timeout: float | None = None) -> str | None: ...
    @overload
    async def get_text[T](self, key: Data, default: T, *, timeout: float | None = None) -> str | T: ...
    async def get_text(self, key: Data, default: object = None, *, timeout: float | None = None) -> object:
        """Return a key's value as text, or `default` if the key does not exist."""
        item = await self.get(key, timeout=timeout)
        return default if item is None else item.text

    async def exists(self, key: Data, *, timeout: float | None = None) -> bool:
        """Return whether a key exists, without fetching its value."""
        return (await self.range(key, count_only=True, timeout=timeout)).total > 0

    async def count(self, prefix: Data = "", *, revision: int = 0, timeout: float | None = None) -> int:
        """Count the keys that start with `prefix`."""
        result = await self.range(prefix, prefix=True, revision=revision, count_only=True, timeout=timeout)
        return result.total

    async def range(
        self,
        key: Data,
        *,
        prefix: bool = False,
        end: Data | None = None,
        timeout: float | None = None,
        **options: Unpack[RangeOptions],
    ) -> RangeResult:
        """Send one Range request. The result has the cluster's current revision."""
        rpc = LOCAL_RANGE if options.get("serializable") else RANGE
        return await self._run(rpc, txn.get(key, prefix=prefix, end=end, **options), timeout)

    async def pages(
        self,
        prefix: Data = "",
        *,
        start: Data | None = None,
        end: Data | None = None,
        page_size: int = PAGE_SIZE,
        revision: int = 0,
        keys_only: bool = False,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> AsyncGenerator[RangeResult]:
        """Yield the keys that start with `prefix` and lie in `[start, end)`, in order, a page at a time.

        There is at least one page. All have the same `revision`, whatever is written meanwhile.
        """
        key, stop = to_span(prefix, True, None)
        if start is not None:
            key = max(key, to_bytes(start, "start"))
        if end is not None and (bound := to_key(end, "end")) != b"\0":
            stop = bound if stop == b"\0" else min(stop, bound)
        while True:
            page = await self.range(
                key,
                end=stop,
                limit=to_integer(page_size, "page_size", 1),
                revision=revision,
                keys_only=keys_only,
                serializable=serializable,
                timeout=timeout,
            )
            revision = revision or page.revision
            if page.more:
                key = page.items[-1].key + b"\0"
            yield page._replace(revision=revision)
            if not page.more:
                return

    async def scan(self, prefix: Data = "", **options: Unpack[PageOptions]) -> AsyncGenerator[KeyValue]:
        """Like `pages`, but yield one key at a time."""
        async for page in self.pages(prefix, **options):
            for item in page.items:
                yield item

    async def list(self, prefix: Data = "", **options: Unpack[PageOptions]) -> builtins.list[KeyValue]:
        """Return all keys that start with `prefix`, as of one revision. The options are those of `pages`."""
        return [item async for page in self.pages(prefix, **options) for item in page.items]

    async def history(
        self, key: Data, *, revision: int = 0, timeout: float | None = None
    ) -> AsyncGenerator[KeyValue]:
        """Yield the versions of a key, newest first, back to its creation or to the last compaction.

        For a key that has been deleted, pass a `revision` at which it existed.
        """
        item = await self.get(key, revision=revision, timeout=timeout)
        while item is not None:
            yield item
            try:
                item = await self.get(key, revision=item.mod_revision - 1, timeout=timeout)
            except errors.Compacted:
                return

    # Writing

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        lease: HasLeaseId | int | None = None,
        ttl: Ttl | None = None,
        keep_lease: bool = False,
        previous: bool = False,
        timeout: float | None = None,
    ) -> PutResult:
        """Set a key. It is deleted when `lease` ends, or after `ttl` seconds.

        A put detaches the key from its former lease, unless `keep_lease` is set.
        """
        if ttl is not None:
            if lease or keep_lease:
                raise ValueError("pass only one of lease, ttl and keep_lease")
            key, value = to_key(key), to_bytes(value, "value")
            seconds = to_ttl(ttl)
            return await self.leases._write_with(
                [seconds],
                lambda leases: self.put(
                    key, value, lease=leases[seconds], previous=previous, timeout=timeout
                ),
                timeout,
            )
        operation = txn.put(key, value, lease=lease, keep_lease=keep_lease, previous=previous)
        return await self._run(PUT, operation, timeout)

    async def delete(
        self,
        key: Data,
        *,
        prefix: bool = False,
        end: Data | None = None,
        previous: bool = False,
        timeout: float | None = None,
    ) -> DeleteResult:
        """Delete a key, a prefix or a range."""
        return await self._run(DELETE, txn.delete(key, prefix=prefix, end=end, previous=previous), timeout)

    async def compact(self, revision: int, *, physical: bool = False, timeout: float | None = None) -> None:
        """Discard the history before `revision`. With `physical`, wait until it has left the database."""
        revision, deadline = to_integer(revision, "revision", 1), self._connection.deadline(timeout)
        await self._connection.ask(COMPACT, "Compaction", deadline, revision=revision, physical=physical)

    # Transactions

    async def txn(self, transaction: Txn, *, timeout: float | None = None) -> TxnResult:
        """Run a transaction that was built with `pyetcd.client.txn.when`."""
        if not isinstance(transaction, Txn):
            raise TypeError(f"expected when(...).then(...), not {type(transaction).__name__}")
        transaction._note_use()
        return await self._run(TXN if transaction.writes else READ_ONLY_TXN, transaction, timeout)

    async def create(
        self,
        key: Data,
        value: Data,
        *,
        lease: HasLeaseId | int | None = None,
        ttl: Ttl | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Set a key only if it does not exist, as `put` would. Return whether it was set."""
        if ttl is not None:
            if lease:
                raise ValueError("pass only one of lease and ttl")
            key, value, seconds = to_key(key), to_bytes(value, "value"), to_ttl(ttl)
            return await self.leases._write_with(
                [seconds],
                lambda leases: self.create(key, value, lease=leases[seconds], timeout=timeout),
                timeout,
            )
        transaction = txn.when(txn.missing(key)).then(txn.put(key, value, lease=lease))
        return bool(await self.txn(transaction, timeout=timeout))

    async def replace(self, key: Data, old: Data, new: Data, *, timeout: float | None = None) -> bool:
        """Set a key only if its value is `old`, and keep its lease. Return whether it was set."""
        transaction = txn.when(txn.value(key) == old).then(txn.put(key, new, keep_lease=True))
        return bool(await self.txn(transaction, timeout=timeout))

    async def update(
        self, key: Data, change: Callable[[KeyValue | None], Data], *, timeout: float | None = None
    ) -> bytes:
        """Atomically set a key to `change(current)`, keep its lease, and return the new value.

        As in `transact`, the function may run several times.
        """

        async def attempt(transaction: AsyncTransaction) -> bytes:
            current = await transaction.get(key)
            value = to_bytes(change(current), "the new value")
            transaction.put(key, value, lease=current.lease if current else None)
            return value

        return await self.transact(attempt, timeout=timeout)

    async def transact[T](
        self,
        function: Callable[[AsyncTransaction], Awaitable[T]],
        *conditions: Condition,
        once: bool | Data = False,
        timeout: float | None = None,
    ) -> T:
        """Call `function` with a transaction, commit its writes atomically, and return its result.

        If a key that it read has changed, the function runs again, so it should have no other effects. No new
        attempt starts after `timeout`, which also limits each request; Conflict is raised instead.

        The commit also depends on `conditions`, such as `lock.guard`. If one of them fails, nothing is
        written, and ConditionFailed is raised.

        With `once`, a commit that gets no answer is applied exactly once. For that, it keeps a key under
        `receipts/`, or under the prefix that `once` names. Unless you pass a `timeout`, it then waits for the
        cluster until it knows the outcome.
        """
        receipt = None
        if once is not False:
            from pyetcd.client.aio.receipt import Receipt

            receipt = Receipt(self._connection, RECEIPTS if once is True else to_key(once, "once"), timeout)
        return await transact(self, function, txn.when(*conditions) if conditions else None, receipt, timeout)

    # Watches, leases and locks

    def watch(
        self,
        key: Data,
        *,
        prefix: bool = False,
        end: Data | None = None,
        start_revision: int = 0,
        previous: bool = False,
        only: Literal["put", "delete"] | None = None,
    ) -> AsyncWatch:
        """Watch a key, a prefix or a range, from now on or from `start_revision`."""
        span = to_span(key, prefix, end)
        watch = runtime._unstarted(AsyncWatch, self._connection, span, start_revision, previous, only)
        return watch._hand_over("watch")

    async def list_and_watch(
        self, prefix: Data = "", *, previous: bool = False
    ) -> tuple[builtins.list[KeyValue], AsyncWatch]:
        """Return the keys that start with `prefix`, and a watch of exactly the changes that follow."""
        pages = [page async for page in self.pages(prefix)]
        items, after = [item for page in pages for item in page.items], pages[0].revision + 1
        return items, await self.watch(prefix, prefix=True, start_revision=after, previous=previous)

    def lease(self, ttl: Ttl, *, on_lost: OnLost | None = None) -> AsyncLease:
        """Grant a lease and keep it alive. Its keys outlive this process by at most `ttl` seconds."""
        from pyetcd.client.aio.leases import AsyncLease

        return runtime._unstarted(AsyncLease, self._connection, ttl, on_lost)._hand_over("lease")

    def lock(
        self,
        name: Data,
        *,
        holder: Data = b"",
        ttl: Ttl = LOCK_TTL,
        timeout: float | None = None,
        on_lost: OnLost | None = None,
    ) -> AsyncLock:
        """Return a lock, not yet acquired. It outlives a crashed holder by `ttl` seconds.

        `timeout` limits the wait for other holders. By default there is no limit. `holder` is a name, such as
        that of the host, which others can read while this object holds the lock.
        """
        from pyetcd.client.aio.locks import AsyncLock

        return AsyncLock(self, name, to_bytes(holder, "holder"), ttl, timeout, on_lost)

    def semaphore(
        self,
        name: Data,
        size: int,
        *,
        holder: Data = b"",
        ttl: Ttl = LOCK_TTL,
        timeout: float | None = None,
        on_lost: OnLost | None = None,
    ) -> AsyncSemaphore:
        """Return a lock, not yet acquired, that has up to `size` holders. The options are those of `lock`."""
        from pyetcd.client.aio.semaphore import AsyncSemaphore

        return AsyncSemaphore(self, name, size, to_bytes(holder, "holder"), ttl, timeout, on_lost)

    def election(
        self,
        name: Data,
        value: Data = b"",
        *,
        ttl: Ttl = LOCK_TTL,
        timeout: float | None = None,
        on_lost: OnLost | None = None,
    ) -> AsyncElection:
        """Return an election, to observe it or to campaign with `value`. The options are those of `lock`."""
        from pyetcd.client.aio.election import AsyncElection

        return AsyncElection(self, name, value, ttl, timeout, on_lost)

    # Mirrors and registrations

    def mirror(
        self,
        prefix: Data = "",
        *,
        on_change: OnChange | None = None,
        on_connected: OnState | None = None,
        page_size: int = PAGE_SIZE,
        timeout: float | None = None,
    ) -> AsyncMirror:
        """Load the keys that start with `prefix` into a read-only mapping, and keep that current.

        `on_change` is called in the background with each of its `changes`, and `on_connected` with each new
        value of `connected`. `timeout` limits the wait for the cluster at the start, and for each page of the
        first load. Later outages may last for any time.
        """
        from pyetcd.client.aio.mirror import AsyncMirror

        mirror = runtime._unstarted(AsyncMirror, self, prefix, on_change, page_size, timeout, on_connected)
        return mirror._hand_over("mirror")

    def register(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Ttl = LOCK_TTL,
        timeout: float | None = None,
        on_connected: OnState | None = None,
        on_registered: OnState | None = None,
    ) -> AsyncRegistration:
        """Put a key, and put it back whenever it is missing. It outlives a crash by `ttl` seconds.

        `timeout` limits the wait at the start: for the cluster, or for a key that exists already, which then
        raises Conflict. The default is the client's timeout plus `ttl`, to outlast a crashed predecessor.
        The callbacks are called in the background with each new value of `connected` and `registered`.
        """
        from pyetcd.client.aio.registration import AsyncRegistration

        registration = runtime._unstarted(
            AsyncRegistration, self, key, value, ttl, timeout, on_connected, on_registered
        )
        return registration._hand_over("register")

    # Recipes

    def queue(
        self, name: Data, *, attempts: int = 5, ttl: Ttl = LOCK_TTL, remember: Ttl = 3600
    ) -> AsyncQueue:
        """Return a work queue. Its keys lie under `<name>/`.

        A job is set aside after `attempts` failures. A crashed worker's job is free after `ttl` seconds.
        For `remember` seconds after a job is finished, putting its ID again does nothing.
        """
        from pyetcd.client.aio.work_queue import AsyncQueue

        return AsyncQueue(self, name, attempts, ttl, remember)

    def shards(self, name: Data, count: int, *, holder: Data = b"", ttl: Ttl = LOCK_TTL) -> AsyncShards:
        """Return a worker, not yet running, for its part of `count` shards. `ttl` is that of `lock`."""
        from pyetcd.client.aio.shards import AsyncShards

        return AsyncShards(self, name, count, holder, ttl)

    def settings[T](
        self,
        prefix: Data,
        model: type[T],
        *,
        on_change: Callable[[T], object] | None = None,
        on_error: Callable[[errors.BadSetting], object] | None = None,
        timeout: float | None = None,
    ) -> AsyncSettings[T]:
        """Load the key `<prefix><field>` into each field of a dataclass or a pydantic model, and follow them.

        Raise BadSetting if a field has neither a good value nor a default. `on_change` is called in the
        background with each later instance, and `on_error` for each bad value. `timeout` is that of `mirror`.
        """
        from pyetcd.client.aio.settings import AsyncSettings

        settings: AsyncSettings[T] = runtime._unstarted(
            AsyncSettings, self, prefix, model, on_change, on_error, timeout
        )
        return settings._hand_over("settings")

    def counter(self, name: Data) -> AsyncCounter:
        """Return a counter that stays exact if answers are lost. Its keys lie under `<name>/`."""
        from pyetcd.client.aio.counter import AsyncCounter

        return AsyncCounter(self, name)

    # Administration

    @property
    def leases(self) -> AsyncLeases:
        """Single calls on leases, which the client does not keep alive."""
        from pyetcd.client.aio.leases import AsyncLeases

        return AsyncLeases(self._connection)

    @property
    def cluster(self) -> AsyncCluster:
        """The members and their leader."""
        from pyetcd.client.aio.admin import AsyncCluster

        return AsyncCluster(self._connection)

    @property
    def maintenance(self) -> AsyncMaintenance:
        """Status, alarms, defragmentation, hashes and snapshots."""
        from pyetcd.client.aio.admin import AsyncMaintenance

        return AsyncMaintenance(self._connection)

    @property
    def auth(self) -> AsyncAuth:
        """Users, roles and permissions."""
        from pyetcd.client.aio.admin import AsyncAuth

        return AsyncAuth(self._connection)

    async def call(
        self, method: str, request: bytes, *, repeatable: bool = False, timeout: float | None = None
    ) -> bytes:
        """Send an encoded request to a unary method such as `Maintenance/Downgrade`, and return the response.

        Set `repeatable` if sending it twice is harmless.
        """
        rpc = Rpc(method.removeprefix("/etcdserverpb."), RESPONDS, repeatable=repeatable)
        return await self._connection.call(rpc, request, self._connection.deadline(timeout))

    async def _run[T](self, rpc: Rpc, operation: Operation[T], timeout: float | None) -> T:
        connection = self._connection
        return operation.decode(await connection.call(rpc, operation.request, connection.deadline(timeout)))
