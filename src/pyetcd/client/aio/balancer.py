"""Chooses the endpoint for each call, and detects members that have stopped serving.

All calls use one endpoint until it fails. A broken connection shows at once, but a frozen or partitioned
member is merely silent, and so is one that works on a large request. Probes tell them apart, in three steps
that each take a third of `failover_timeout`:

1. A call waits without a reply, and reports a suspicion.
2. A background check probes the member.
3. The check probes the other members too. If one responds, and the suspect still has not after most of a
   step, it has failed.

Calls that can move leave a failed member. A write that was sent cannot. It waits for as long as the member
may be applying it: the member responds, has a leader, and does not report that it has applied everything.

An idle watch is a call that always waits. While one is open, its member is probed after each step in
which it has answered nothing. All watches of a client share these probes. They are requests, which servers
do not limit as they limit HTTP/2 pings.

A follower loses the writes that it has forwarded to a failed leader, and tells their callers only after about
7 s. The check ends them as soon as a new leader serves.

One address may be a load balancer before several members. So the client leaves a member by dropping its
connection too, and with a single endpoint, the "other members" of a check are new connections to it. Those
may lead to the same member, so that check is slower, and never ends a write. Probes cannot vouch for a
connection that was dropped, so reads and watches leave it when it is silent.

A read without a token acts as the name in the client's certificate, and a member logs an error if that is no
user. So if a client has both, such probes carry its token. Otherwise they have none, which cannot expire.

Threads share this state without locks. A race costs at most one more probe or connection.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress
from time import monotonic
from weakref import WeakValueDictionary

from pyetcd._native import Channel
from pyetcd.client import causes, policy
from pyetcd.client.aio import runtime
from pyetcd.client.config import Config
from pyetcd.client.log import logger
from pyetcd.client.policy import HAS_QUORUM, Probe, Reply, is_electing, is_healthy
from pyetcd.net.dialing import Deadline, open_channel
from pyetcd.net.endpoints import Target
from pyetcd.proto import retries

NEVER = float("-inf")
CHECK_STEPS = 2.3  # the two steps of a check, and a margin
POLLS_PER_STEP = 5  # how often a check looks at the other members' replies
ONE_ADDRESS_PATIENCE = 4  # how many times longer the steps are with a single endpoint
REDIAL_SECONDS = 0.25  # the least age at which a working connection is dropped
PING_SECONDS = 10.0  # by default, etcd disconnects clients that ping more often than every 5 s


class Endpoint:
    """One address, its channel, and what the client has seen of it. Times are monotonic."""

    def __init__(self, target: Target, config: Config) -> None:
        self.url = target.endpoint
        self.target = target
        self._config = config
        self._channel: Channel | None = open_channel(
            config.detour or target, config.tls, config.dial_timeout, PING_SECONDS
        )
        self.opened_at = monotonic()
        self.has_answered = False
        self.replied_at = self.leader_changed_at = NEVER
        self.had_leader_at = NEVER  # the last reply to a call that needs a leader
        self.watch_streams: WeakValueDictionary[int, runtime.Stream] = WeakValueDictionary()
        self.watch_pause_seconds = 0.0  # between the requests on such a stream
        self.watch_request_bytes = 0  # of the largest request that such a stream has survived
        self.failed_at: dict[Probe, float] = {}
        self.stalled_at: dict[Probe, float] = {}  # the failures at which it was not merely busy
        self.token = ""  # of a waiting call, for asking the member's status
        self._probe_token = ""
        self._refused_token: str | None = None  # of a probe, until the client logs in again
        self.next_check_at: dict[Probe, float] = {}

    def channel(self) -> Channel:
        channel, config = self._channel, self._config
        if channel is None:
            channel = open_channel(
                config.detour or self.target, config.reload_tls(), config.dial_timeout, PING_SECONDS
            )
            self._channel, self.opened_at = channel, monotonic()
        return channel

    def twin(self) -> Endpoint:
        """Return the same address with a connection of its own."""
        twin = Endpoint(self.target, self._config)
        twin._probe_token = self._probe_token
        return twin

    def take_connection(self, twin: Endpoint) -> None:
        self.reset()
        self._channel, self.opened_at = twin._channel, monotonic()

    def uses(self, channel: Channel) -> bool:
        return self._channel is channel

    def explain(self, problem: str) -> str:
        speaks_tls = self.target.speaks_tls(self._config.tls is not None)
        return causes.of_endpoint(problem, speaks_tls=speaks_tls, has_answered=self.has_answered)

    def probe(self, probe: Probe, deadline: Deadline) -> runtime.Call:
        metadata = retries.metadata(self._token_for(probe), has_leader=probe.needs_leader)
        return runtime.Call(self.channel(), probe.path, probe.request, metadata, deadline.left())

    def _token_for(self, probe: Probe) -> str:
        return self._probe_token if probe is HAS_QUORUM else ""

    async def may_be_busy(self, seconds: float) -> bool:
        """Ask for `seconds` whether the member may be applying entries. Go's status can wait for those."""
        metadata = retries.metadata(self.token)
        with (
            closing(self.probe(policy.HAS_LEADER, Deadline())) as led,
            closing(runtime.Call(self.channel(), policy.STATUS, b"", metadata, None)) as status,
        ):
            await runtime.sleep(seconds)
            return is_healthy(await led.wait(0)) and not policy.has_applied_all(await status.wait(0))

    async def _holds_back(self, token: str, seconds: float, deadline: Deadline) -> bool:
        """Return whether a probe with `token` is still open `seconds` after one without it has passed."""
        path, request, metadata = HAS_QUORUM.path, HAS_QUORUM.request, retries.metadata(token)
        with closing(runtime.Call(self.channel(), path, request, metadata, None)) as with_token:
            if self._probe_token and await with_token.wait(seconds) is not None:
                return False  # the other probe would make the member log an error
            anonymous = HAS_QUORUM.metadata
            with closing(runtime.Call(self.channel(), path, request, anonymous, deadline.left())) as without:
                has_passed = is_healthy(await without.wait(deadline.left()))
            return has_passed and await with_token.wait(seconds) is None

    def passed_at(self, probe: Probe) -> float:
        """Return when a reply last showed what `probe` would show."""
        return self.had_leader_at if probe.needs_leader else self.replied_at

    def fail(self, probe: Probe, *, is_busy: bool) -> None:
        """Record that the member has failed a check, and wake its watches so that they move at once."""
        self.failed_at[probe] = monotonic()
        if not is_busy:
            self.stalled_at[probe] = self.failed_at[probe]
        for reference in self.watch_streams.valuerefs():  # unlike iteration, safe beside other threads
            if stream := reference():
                stream.interrupt()

    def reset(self) -> None:
        """Make the next call use a new connection. Calls in flight keep the old one."""
        self._channel = None
        self.replied_at = self.had_leader_at = NEVER

    def close(self) -> None:
        if channel := self._channel:
            channel.close()
        self.reset()


class _Probes:
    """The latest probe of each endpoint in one check. Older ones are closed, to free their descriptors."""

    def __init__(self, probe: Probe, deadline: Deadline) -> None:
        self._probe = probe
        self._deadline = deadline
        self._calls: dict[Endpoint, runtime.Call] = {}

    def send(self, *endpoints: Endpoint) -> None:
        for endpoint in endpoints:
            if previous := self._calls.pop(endpoint, None):
                previous.close()
            self._calls[endpoint] = endpoint.probe(self._probe, self._deadline)

    async def reply(self, endpoint: Endpoint, seconds: float) -> Reply | None:
        return await self._calls[endpoint].wait(seconds)

    async def replies(self) -> dict[Endpoint, Reply | None]:
        return {endpoint: await call.wait(0) for endpoint, call in self._calls.items()}

    def close(self) -> None:
        for call in self._calls.values():
            call.close()


def _judge(
    replies: dict[Endpoint, Reply | None], suspect: Endpoint, *, ends_step: bool
) -> tuple[Endpoint | None, list[Endpoint]]:
    """Return another endpoint that has passed its probe, and the endpoints to probe again."""
    others = {endpoint: reply for endpoint, reply in replies.items() if endpoint is not suspect}
    better = next((endpoint for endpoint, reply in others.items() if is_healthy(reply)), None)
    again = [endpoint for endpoint, reply in others.items() if ends_step and reply and not is_healthy(reply)]
    if (better or ends_step) and is_electing(replies[suspect]):
        again.append(suspect)
    return better, again


def _is_cleared(reply: Reply | None, passed_at: float, asked_at: float) -> bool:
    """Return whether the suspect has passed its probe, or has served other calls while that is open."""
    return is_healthy(reply) or (reply is None and passed_at > asked_at)


class Balancer:
    """The endpoints of one client. `current` receives new calls."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._use([Endpoint(target, config) for target in config.targets])
        self.current = self._any_endpoint()
        self.moved_at = NEVER
        self.can_fail_over = True

    def _use(self, endpoints: list[Endpoint]) -> None:
        config = self._config
        self.endpoints, self._has_one_address = endpoints, len(endpoints) == 1
        failover_seconds = config.failover_timeout * (ONE_ADDRESS_PATIENCE if self._has_one_address else 1)
        self.step_seconds = failover_seconds / 3
        self._check_seconds = failover_seconds + config.dial_timeout
        # With slow steps, a member notices a partition about as soon as a read would.
        self._idle_probe = policy.HAS_LEADER if self._has_one_address else HAS_QUORUM

    def _any_endpoint(self) -> Endpoint:
        """Return a random one, which spreads the load."""
        endpoints = self.endpoints
        return endpoints[int.from_bytes(os.urandom(2)) % len(endpoints)]

    def replace(self, endpoints: list[Endpoint]) -> None:
        """Use these endpoints from now on. Calls and watches stay at a former one until it fails."""
        if set(endpoints) != set(self.endpoints) and self.can_fail_over:
            for endpoint in endpoints:
                endpoint._probe_token = self.current._probe_token
            self._use(endpoints)
            self._config.targets = [each.target for each in endpoints]
            logger().info("the endpoints are now %s", ",".join(each.url for each in endpoints))
        if self.current not in self.endpoints:
            self.current = self._any_endpoint()

    def leave(self, endpoint: Endpoint, reason: str, channel: Channel | None = None) -> None:
        """Move on after a failure on `channel`, unless another call has done so."""
        connection_works = reason.startswith(("etcdserver: ", retries.TURNED_AWAY))
        is_too_new = connection_works and monotonic() - endpoint.opened_at < REDIAL_SECONDS
        if (channel is None or endpoint.uses(channel)) and not is_too_new:
            endpoint.reset()
        if self.current is endpoint:
            endpoints = self.endpoints  # `replace` may have removed this one
            following = endpoints.index(endpoint) + 1 if endpoint in endpoints else 0
            self.current = endpoints[following % len(endpoints)]
            self.moved_at = monotonic()
            logger().debug("%s failed: %s", endpoint.url, reason)

    def has_replaced(self, endpoint: Endpoint, channel: Channel) -> bool:
        """Return whether probes may reach another member than `channel`, on a connection that has lasted."""
        has_lasted = monotonic() - endpoint.opened_at >= self.step_seconds
        return self._has_one_address and has_lasted and not endpoint.uses(channel)

    def watch_over(self, endpoint: Endpoint, heard_at: float) -> float:
        """Check an idle watch's member if that is due, and return the seconds until the next call."""
        step = self.step_seconds
        quiet_at = max(heard_at, endpoint.had_leader_at) + step
        left = max(quiet_at, endpoint.next_check_at.get(self._idle_probe, NEVER)) - monotonic()
        if left > 0:
            return min(left, step)
        self.suspect(endpoint, self._idle_probe)
        return step

    def suspect(self, endpoint: Endpoint, probe: Probe) -> None:
        """Check a silent endpoint in the background, at most once per step."""
        now = monotonic()
        if not self.can_fail_over or now < endpoint.next_check_at.get(probe, NEVER):
            return
        endpoint.next_check_at[probe] = now + self._check_seconds

        async def check() -> None:
            try:
                if found := await self._find_better(endpoint, probe):
                    better, is_busy = found
                    if better.url == endpoint.url:
                        endpoint.take_connection(better)
                    elif self.current is endpoint:
                        self.current = better
                    self.moved_at = monotonic()
                    endpoint.fail(probe, is_busy=is_busy or self._has_one_address)
                    logger().info("%s has stopped serving; failing over to %s", endpoint.url, better.url)
            finally:
                endpoint.next_check_at[probe] = now + self.step_seconds

        with suppress(RuntimeError):  # Python starts no threads while it shuts down
            runtime.spawn(check, "pyetcd-probe")

    async def _find_better(self, suspect: Endpoint, probe: Probe) -> tuple[Endpoint, bool] | None:
        """Return an endpoint that passes the probe while `suspect` does not, and whether that may be busy.

        If the suspect passes after an election, record that. It has applied all surviving writes by then.
        """
        began_at, deadline, changed_at = monotonic(), Deadline(self._check_seconds), suspect.leader_changed_at
        poll_seconds = self.step_seconds / POLLS_PER_STEP
        with closing(_Probes(probe, deadline)) as probes:
            token = suspect._token_for(probe)
            probes.send(suspect)
            reply = await probes.reply(suspect, self.step_seconds)
            if token and reply and retries.credentials_are_stale(reply.text, can_log_in=True):
                suspect._refused_token = token
            if is_healthy(reply) or not self.can_fail_over:
                return None
            probes.send(*[endpoint for endpoint in self.endpoints if endpoint is not suspect])
            better, is_busy, polls = None, False, 0
            while better is None:
                if self._has_one_address and polls % POLLS_PER_STEP == 0:
                    probes.send(suspect.twin())
                await runtime.sleep(poll_seconds)
                if deadline.passed() or not self.can_fail_over:
                    return None
                polls += 1
                better, again = _judge(await probes.replies(), suspect, ends_step=polls % POLLS_PER_STEP == 0)
                if suspect in again:
                    changed_at = monotonic()
                probes.send(*again)
                is_busy = better is not None and await suspect.may_be_busy(self.step_seconds - poll_seconds)
                reply = await probes.reply(suspect, 0)
                if _is_cleared(reply, suspect.passed_at(probe), max(began_at, changed_at)):
                    suspect.leader_changed_at = max(changed_at, suspect.leader_changed_at)
                    return None
            return better, is_busy

    def close(self) -> None:
        self.can_fail_over = False
        for endpoint in self.endpoints:
            endpoint.close()
