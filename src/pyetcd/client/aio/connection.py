"""Sends a client's requests: logs in, enforces deadlines, retries by `policy`, and cleans up.

A write has an unknown outcome if it goes into a dead connection, or a follower forwards it to a dead leader.
So the client sends a probe first if the endpoint has been quiet, or if another one has just failed.

A simple token names the log index of its login, and Go etcd holds a call until it has applied that index.
After a restore, it may never get there. So a silent call also makes the client check its token.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING, Protocol
from weakref import WeakSet, WeakValueDictionary

from pyetcd._native import Channel
from pyetcd.client import causes, errors, forks, policy
from pyetcd.client.aio import runtime
from pyetcd.client.aio.balancer import CHECK_STEPS, NEVER, Balancer, Endpoint
from pyetcd.client.aio.owned import Finally
from pyetcd.client.arguments import to_seconds
from pyetcd.client.config import Config
from pyetcd.client.log import logger
from pyetcd.client.policy import Probe, Reply, Rpc
from pyetcd.client.unread import Budget
from pyetcd.net.dialing import Deadline
from pyetcd.proto import retries
from pyetcd.proto.errors import (
    AUTH_OLD_REVISION,
    CANCELED_CODE,
    DEADLINE_EXCEEDED_CODE,
    EMPTY_KEY,
    INVALID_AUTH_TOKEN,
    LEADER_CHANGED,
    PERMISSION_DENIED,
    UNAUTHENTICATED,
    UNAVAILABLE,
    UNIMPLEMENTED,
)
from pyetcd.proto.namespace import add_prefix, remove_prefix

if TYPE_CHECKING:
    from pyetcd.client.aio.member_list import MemberFollower
    from pyetcd.proto import lite

AUTHENTICATE = Rpc(retries.AUTHENTICATE, repeatable=True)
QUIET_SECONDS = 1.0
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
END_SECONDS = 0.1
ELECTION_SECONDS = 3.0  # how long after a failure the cluster may still lack a leader
_CLEANUP_SECONDS = 2.0  # how long all cleanups together wait for a cluster that does not answer
_OUTAGE_SECONDS = 10.0  # how long after that the cluster still counts as down
_IDLE_LOGIN_SECONDS = 3.0  # between logins for the sake of probes, in case the password has changed
NO_LOGIN = "none"  # a token that is never valid
_RAW_OLD_REVISION = "auth: revision in header is old"  # etcd 3.5.1 refuses a JWT so, with the code Unknown


class Resource(Protocol):
    """Something that ends with its client, such as a watch, a lease or a wait for a lock."""

    def _abandon(self) -> None: ...
    async def _shut_down(self, deadline: Deadline) -> None: ...
    def _after_fork(self) -> None: ...


class _Exchange(runtime.Stream):
    """One request and its reply on a stream that stays open. Go's gRPC proxy cancels a half-closed one."""

    def __init__(
        self,
        channel: Channel,
        path: str,
        request: bytes,
        metadata: list[tuple[str, str]],
        timeout: float | None,
    ) -> None:
        super().__init__(channel, path, metadata, timeout)
        self.send(request)

    async def wait(self, seconds: float | None) -> Reply | None:
        reply = await self.receive(seconds)
        if reply is not None and reply.message is not None:
            # End the stream in order, or the server counts and logs it as a failure.
            self.half_close()
            await self.receive(END_SECONDS)
        return reply


class Connection:
    """A client's link to its cluster."""

    def __init__(self, config: Config) -> None:
        forks.notice()
        self.config = config
        self.balancer = Balancer(config)
        self.unread = Budget()
        self.closed = self._closing = self.is_exiting = False
        self._resources: WeakValueDictionary[int, Resource] = WeakValueDictionary()
        self._token = None if config.user else config.token  # None: a login is due
        self._login: runtime.Flag | None = None  # present while one is under way
        self._held_token: str | None = None  # a member has answered no call that carries it
        self._next_token_check = self._next_idle_login = Deadline(0)
        self._cleanup_ends_at = NEVER
        self.on_reply: Callable[[Rpc, Reply], Reply] | None = None  # lets `pyetcd.testing` lose one
        password = config.options.get("password")
        if callable(password) and not runtime.can_invoke(password):
            raise TypeError("password may be a coroutine function only with asyncio")
        self._probe_with(self._token or "")
        self._follower: MemberFollower | None = None
        if config.auto_sync_interval:
            from pyetcd.client.aio import member_list

            self._follower = member_list.MemberFollower(self)
        _connections.add(self)

    def __reduce__(self) -> tuple[type[Connection], tuple[Config]]:
        """Pickle only the settings. The copy connects and logs in by itself."""
        return type(self), (self.config,)

    def deadline(self, timeout: float | None = None) -> Deadline:
        return Deadline(self.config.timeout if timeout is None else to_seconds(timeout))

    def cleanup_deadline(self) -> Deadline:
        """Return how long to wait for the release of a lease, which would also expire by itself.

        Until the cluster answers, all callers share one deadline. So nested blocks do not add up their waits.
        """
        now = monotonic()
        if now > self._cleanup_ends_at + _OUTAGE_SECONDS:
            seconds = max(_CLEANUP_SECONDS, 2 * self.config.failover_timeout)
            self._cleanup_ends_at = now + min(seconds, self.config.timeout)
        return Deadline(self._cleanup_ends_at - now)

    @property
    def has_been_served(self) -> bool:
        return any(endpoint.has_answered for endpoint in self.balancer.endpoints)

    def check_open(self) -> None:
        forks.notice()
        if self.closed:
            raise errors.ClientClosed("the client is closed", CANCELED_CODE)

    def follow_members(self) -> None:
        """Start following the member list, if the client does that. Each use of the cluster calls this."""
        if self._follower is not None:
            self._follower.start()

    def adopt(self, resource: Resource) -> None:
        """End `resource` when the client closes. Raise ClientClosed if that has begun."""
        forks.notice()
        self._resources[id(resource)] = resource
        if self._closing:
            raise errors.ClientClosed("the client is closed", CANCELED_CODE)

    def forget(self, resource: Resource) -> None:
        self._resources.pop(id(resource), None)

    def has_other_holder(self) -> bool:
        """Return whether a lock of this client is held that another thread may be using."""
        return any(getattr(each, "is_held_elsewhere", False) for each in self._adopted())

    def _adopted(self) -> list[Resource]:
        # Unlike iteration, `valuerefs` is safe while other threads add resources.
        resources = [reference() for reference in self._resources.valuerefs()]
        return [resource for resource in resources if resource is not None]

    async def call(self, rpc: Rpc, request: bytes, deadline: Deadline) -> bytes:
        """Return the encoded response, or raise EtcdError."""
        balancer, namespace = self.balancer, self.config.namespace
        try:
            request = add_prefix(namespace, rpc.path, request)
        except EMPTY_KEY:
            raise errors.from_status(EMPTY_KEY.code, EMPTY_KEY.message) from None
        problems: dict[str, str] = {}
        failures = ignorant = 0
        while True:
            self.check_open()
            self.follow_members()
            token = "" if rpc is AUTHENTICATE else self._token
            if token is None:
                token = await self.token(deadline)
            endpoint, reply = balancer.current, None
            channel = endpoint.channel()
            if not rpc.repeatable:
                reply = await self._refusal(endpoint, rpc.needs, deadline)
            reply = reply or await self.send(endpoint, rpc, request, token, deadline)
            response, code, text, unsent = self.on_reply(rpc, reply) if self.on_reply else reply
            if response is not None:
                return remove_prefix(namespace, rpc.path, response)
            if policy.is_transient(code, text):
                if code != DEADLINE_EXCEEDED_CODE or monotonic() - endpoint.replied_at > QUIET_SECONDS:
                    balancer.leave(endpoint, text, channel)
                retry = True
            elif code == UNIMPLEMENTED:  # an older member, or another gRPC server
                ignorant += 1
                balancer.leave(endpoint, text, channel)
                retry = ignorant <= len(balancer.endpoints)  # a new connection may reach another member
            else:
                retry = self.refresh_credentials(token, text)
            if not rpc.repeatable and policy.may_have_applied(code, text, unsent):
                cause = f"{endpoint.url} did not confirm the write, which may or may not be applied: {text}"
                raise errors.OutcomeUnknown(f"outcome unknown: {cause}", code)
            if not retry:
                method = rpc.path.rpartition("/")[2]
                raise causes.of_refusal(errors.from_status(code, text), self.config, method, request)
            if code != DEADLINE_EXCEEDED_CODE or endpoint.url not in problems:  # keeps the real cause
                problems[endpoint.url] = endpoint.explain(text)
            failures += 1
            await runtime.sleep(deadline.cap(policy.backoff(failures, len(balancer.endpoints))))
            # The second round has used the current certificate files.
            rejected = failures >= 2 * len(balancer.endpoints) and all(
                map(policy.is_certificate_error, problems.values())
            )
            if rejected or deadline.passed():
                listed = "; ".join(f"{url}: {problem}" for url, problem in problems.items())
                raise errors.Unavailable(f"etcd is unavailable: {listed}", UNAVAILABLE)

    async def ask(
        self, rpc: Rpc, stem: str, deadline: Deadline | None = None, /, **values: lite.Value
    ) -> lite.Message:
        """Send a `<stem>Request` with these fields, and return the decoded `<stem>Response`."""
        from pyetcd.proto import lite

        request = lite.Message(f"etcdserverpb.{stem}Request", **values).encode()
        response = await self.call(rpc, request, deadline or self.deadline())
        return lite.decode(f"etcdserverpb.{stem}Response", response)

    async def _refusal(self, endpoint: Endpoint, needs: Probe, deadline: Deadline) -> Reply | None:
        """Return the failure of a write that should not be sent, because its outcome would be unknown."""
        now = monotonic()
        unsettled = needs.needs_leader and now - self.balancer.moved_at < ELECTION_SECONDS
        if unsettled or now - endpoint.passed_at(needs) > QUIET_SECONDS:
            probing = Rpc(needs.path, needs, repeatable=True)
            token = endpoint._token_for(needs)
            reply = await self.send(endpoint, probing, needs.request, token, deadline)
            if token and reply.code == UNAUTHENTICATED:  # it shows nothing about the member
                return policy.failure(reply.text, reply.code, unsent=True)
            # A proxy may pass on etcd's methods but not the probe's.
            if not (policy.is_healthy(reply) or policy.was_turned_away(reply.text)):
                return policy.failure(reply.text, reply.code, unsent=True)
        return (
            policy.failure(retries.TOO_LATE, DEADLINE_EXCEEDED_CODE, unsent=True)
            if deadline.passed()
            else None
        )

    async def send(
        self, endpoint: Endpoint, rpc: Rpc, request: bytes, token: str, deadline: Deadline
    ) -> Reply:
        """Send a request once. Wait until it is answered, it times out, or the endpoint has failed."""
        balancer, path, needs, sent_at = self.balancer, rpc.path, rpc.needs, monotonic()
        metadata = retries.metadata(token, has_leader=needs.needs_leader) if token else needs.metadata
        kind = _Exchange if path == KEEP_ALIVE else runtime.Call
        channel = endpoint.channel()
        try:
            call = kind(channel, path, request, metadata, deadline.left())
        except OSError as error:  # such as a lack of file descriptors
            return policy.failure(f"this process cannot make a call: {error}", unsent=True)
        try:
            reply = await call.wait(balancer.step_seconds)
            seen_at = NEVER
            while reply is None:
                if self.closed:
                    return policy.failure("the client is closed")
                if rpc.repeatable and deadline.passed():  # it was cancelled
                    return policy.failure(retries.TOO_LATE, DEADLINE_EXCEEDED_CODE)
                if needs.needs_leader and endpoint.leader_changed_at > sent_at:
                    return policy.failure(LEADER_CHANGED.message)
                failures = endpoint.failed_at if rpc.repeatable else endpoint.stalled_at
                if failures.get(needs, NEVER) > sent_at:
                    return policy.failure("the member has stopped serving")
                if rpc.repeatable and balancer.has_replaced(endpoint, channel):
                    return policy.failure("the member has not answered, and its connection was replaced")
                if rpc.repeatable and token == self._held_token:
                    return policy.failure(INVALID_AUTH_TOKEN.message, UNAUTHENTICATED)
                endpoint.token = token or endpoint.token
                self._suspect_token(endpoint, token)
                balancer.suspect(endpoint, needs)
                # Sleep through a whole check unless its verdict is overdue. Thousands of calls may wait.
                overdue, seen_at = endpoint.passed_at(needs) < seen_at, monotonic()
                reply = await call.wait(balancer.step_seconds * (1 if overdue else CHECK_STEPS))
        finally:
            call.close()
        if reply.message is not None:
            endpoint.replied_at, endpoint.has_answered = monotonic(), True
            if needs.needs_leader:
                endpoint.had_leader_at = endpoint.replied_at
        elif reply.code == DEADLINE_EXCEEDED_CODE:
            self._suspect_token(endpoint, token)
        elif reply.text == _RAW_OLD_REVISION:
            reply = policy.failure(AUTH_OLD_REVISION.message, AUTH_OLD_REVISION.code)
        if self._cleanup_ends_at != NEVER and needs.needs_leader and policy.is_healthy(reply):
            self._cleanup_ends_at = NEVER
        return reply

    async def token(self, deadline: Deadline) -> str:
        """Return the token, or "" if none is needed. Callers share one login, which is expensive."""
        while (token := self._token) is None:
            if (login := self._login) is not None:
                if not await login.wait(deadline.cap(policy.PAUSE_SECONDS_MAX)) and deadline.passed():
                    raise errors.Unavailable("etcd is unavailable: the login has not finished", UNAVAILABLE)
                continue
            login = runtime.Flag()
            with Finally(partial(self._end_login, login)):
                if self._login is not None:
                    continue
                self._login = login
                token = await self._log_in(deadline)
                self._probe_with(token)
                self._token = token
                if self._token == self._held_token:  # two logins can give the same JWT
                    self._held_token = None
        return token

    def _end_login(self, login: runtime.Flag) -> None:
        if self._login is login:
            self._login = None
        login.set()

    async def _log_in(self, deadline: Deadline) -> str:
        user, password = self.config.user, await self._password()
        try:
            response = await self.ask(AUTHENTICATE, "Authenticate", deadline, name=user, password=password)
        except errors.EtcdError as error:
            if error.message == retries.AUTH_NOT_ENABLED:
                return await self._token_without_login(deadline)
            if isinstance(error, errors.AuthenticationFailed) and password.endswith(("\r", "\n")):
                error.explain("the password ends with a line break")
            raise
        return response.text("token")

    async def _token_without_login(self, deadline: Deadline) -> str:
        """Return the token to send while authentication is off.

        Once it is on, a call without a token would act as the name in the client's certificate. An invalid
        token is refused then, which makes the client log in. Older servers refuse it at once, and get none.
        """
        if not self.config.options.get("cert"):
            return ""
        rpc, request = Rpc(policy.HAS_QUORUM.path, repeatable=True), policy.HAS_QUORUM.request
        reply = await self.send(self.balancer.current, rpc, request, NO_LOGIN, deadline)
        return "" if reply.text == INVALID_AUTH_TOKEN.message else NO_LOGIN

    async def _password(self) -> str:
        """Return the current password. A failure counts as an outage, which watches and leases outlast."""
        function = self.config.options.get("password")
        if not callable(function):
            return self.config.password
        try:
            password = await runtime.result_of(function)
        except Exception as error:
            raise errors.Unavailable(f"the password function has failed: {error!r}", UNAVAILABLE) from error
        if not isinstance(password, str):
            cause = f"the password function must return a str, not {type(password).__name__}"
            raise errors.AuthenticationFailed(cause, UNAUTHENTICATED)
        return password

    def discard_token(self, token: str) -> None:
        """Log in before the next call, unless `token` has been replaced already."""
        if self.config.user and self._token == token:
            self._token = None

    def _probe_with(self, token: str) -> None:
        if self.config.options.get("cert"):
            for endpoint in self.balancer.endpoints:
                endpoint._probe_token = token

    def _renew_refused_token(self, endpoint: Endpoint) -> None:
        """Log in in the background if a probe's token has expired. An idle watch makes no call that would."""
        token, endpoint._refused_token = endpoint._refused_token, None
        if token is None or not (self.config.user and self._next_idle_login.passed()):
            return
        self._next_idle_login = Deadline(_IDLE_LOGIN_SECONDS)
        self.discard_token(token)

        async def log_in() -> None:
            with suppress(errors.EtcdError):  # the next call reports it
                await self.token(self.deadline())

        with suppress(RuntimeError):  # no thread can start
            runtime.spawn(log_in, "pyetcd-login")

    def _suspect_token(self, endpoint: Endpoint, token: str) -> None:
        """Check in the background whether `token` is why a call is unanswered, and if so discard it.

        Other delays cost no login. That would add to an overload, and cannot succeed without a quorum.
        """
        if self.closed or not (token and self.config.user and self._next_token_check.passed()):
            return
        step, deadline = self.balancer.step_seconds, Deadline(self.config.dial_timeout)
        self._next_token_check = Deadline(self.config.dial_timeout + step)

        async def check() -> None:
            with suppress(OSError):  # a lack of file descriptors
                if await endpoint._holds_back(token, step, deadline):
                    logger().info(
                        "%s answers no call with the client's token; logging in again", endpoint.url
                    )
                    self._held_token = token
                    self.discard_token(token)
            self._next_token_check = Deadline(step)

        with suppress(RuntimeError):  # no thread can start
            runtime.spawn(check, "pyetcd-probe")

    def refresh_credentials(self, token: str, refusal: str) -> bool:
        """If `refusal` is due to outdated credentials that can be renewed, arrange that and return True."""
        can_log_in = bool(self.config.user)
        if refusal == PERMISSION_DENIED.message:  # the call may have acted as the certificate's name
            is_stale = can_log_in and not token and bool(self.config.options.get("cert"))
        else:
            is_stale = retries.credentials_are_stale(refusal, can_log_in=can_log_in)
        if self.config.token or not is_stale:
            return False
        self.discard_token(token)
        return True

    async def close(self, timeout: float | None = None) -> None:
        forks.notice()
        deadline = self.deadline(timeout)
        self._closing = True
        resources = self._adopted()
        try:
            for resource in resources:  # first, so that none of our waiters gets a lock that we release
                resource._abandon()
            for resource in resources:
                is_impatient = timeout is None and not deadline.passed()
                await resource._shut_down(self.cleanup_deadline() if is_impatient else deadline)
        finally:
            self.closed = True
            self.balancer.close()
            if self._follower is not None:
                self._follower.stop()

    def _after_fork(self) -> None:
        """Forget the work of the parent's threads. The native channels reconnect by themselves."""
        self._login, self.unread = None, Budget()
        self._cleanup_ends_at = NEVER
        for endpoint in self.balancer.endpoints:
            endpoint.replied_at = endpoint.had_leader_at = NEVER
            endpoint.next_check_at.clear()
            endpoint.watch_streams.clear()
        for resource in self._adopted():
            resource._after_fork()


_connections: WeakSet[Connection] = WeakSet()


def _after_fork() -> None:
    for connection in list(_connections):
        connection._after_fork()


async def _close_all() -> None:
    forks.notice()  # while all connections are still listed
    while _connections:
        connection = _connections.pop()
        if not connection.has_other_holder():  # else its leases expire after the process has ended
            connection.is_exiting = True  # a block that is still open will never go on
            await connection.close()


forks.in_child(_after_fork)
runtime.at_exit(_close_all)
