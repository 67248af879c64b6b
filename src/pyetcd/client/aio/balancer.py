"""Chooses the endpoint for each call, and detects members that have stopped serving.

All calls use one endpoint until it fails. A broken connection shows at once, but a frozen or partitioned
member is merely silent, and so is one that works on a large request. Probes tell them apart, in three steps
that each take a third of `failover_timeout`:

1. A call waits without a reply, and reports a suspicion.
2. A background check probes the member.
3. The check probes the other members too. If one responds and the suspect still has not, it has failed.

An idle watch is a call that always waits. While one is being read, its member is probed after each step in
which it has answered nothing. All watches of a client share these probes. They are requests, which servers
do not limit as they limit HTTP/2 pings.

A follower loses the writes that it has forwarded to a failed leader, and tells their callers only after about
7 s. A second check ends them as soon as a new leader serves.

Threads share this state without locks. A race costs at most one more probe or connection.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, closing, suppress
from time import monotonic
from weakref import WeakValueDictionary

from pyetcd._native import Channel
from pyetcd.client.aio import runtime
from pyetcd.client.config import Config
from pyetcd.client.dialing import Deadline, open_channel
from pyetcd.client.log import logger
from pyetcd.client.policy import ELECTION, HAS_LEADER, STREAMS, Probe, is_healthy
from pyetcd.cluster.endpoints import Target
from pyetcd.proto import retries
from pyetcd.proto.errors import LEADER_CHANGED, NO_LEADER

NEVER = float("-inf")
CHECK_STEPS = 2.3  # the two steps of a check, and a margin
PING_SECONDS = 10.0  # by default, etcd disconnects clients that ping more often than every 5 s


class Endpoint:
    """One address, its channel, and what the client has seen of it. Times are monotonic."""

    def __init__(self, target: Target, config: Config) -> None:
        self.url = target.endpoint
        self._target = target
        self._config = config
        self._channel: Channel | None = open_channel(target, config.tls, config.dial_timeout, PING_SECONDS)
        self.replied_at = self.leader_changed_at = NEVER
        self.had_leader_at = NEVER  # the last reply to a call that needs a leader
        self.watch_streams: WeakValueDictionary[int, runtime.Stream] = WeakValueDictionary()
        self.failed_at: dict[Probe, float] = {}
        self.next_check_at: dict[Probe, float] = {}

    def channel(self) -> Channel:
        channel, config = self._channel, self._config
        if channel is None:
            channel = open_channel(self._target, config.reload_tls(), config.dial_timeout, PING_SECONDS)
            self._channel = channel
        return channel

    def probe(self, probe: Probe, deadline: Deadline) -> runtime.Call:
        metadata = retries.metadata("", has_leader=probe.needs_leader)
        return runtime.Call(self.channel(), probe.path, probe.request, metadata, deadline.left())

    def fail(self, probe: Probe) -> None:
        """Record that the member has failed a check, and wake its watches so that they move at once."""
        self.failed_at[probe] = monotonic()
        for reference in self.watch_streams.valuerefs():  # unlike iteration, safe beside other threads
            if stream := reference():
                stream.interrupt()

    def reset(self) -> None:
        """Make the next call use a new connection. Calls in flight keep the old one."""
        self._channel, self.replied_at = None, NEVER

    def close(self) -> None:
        if channel := self._channel:
            channel.close()
        self.reset()


class Balancer:
    """The endpoints of one client. `current` receives new calls."""

    def __init__(self, config: Config) -> None:
        self.endpoints = [Endpoint(target, config) for target in config.targets]
        self.current = self.endpoints[int.from_bytes(os.urandom(2)) % len(self.endpoints)]  # spreads the load
        self.moved_at = NEVER
        self.can_fail_over = len(self.endpoints) > 1
        self.step_seconds = config.failover_timeout / 3
        self._check_seconds = config.failover_timeout + config.dial_timeout

    def leave(self, endpoint: Endpoint, reason: str) -> None:
        """Move on to the next endpoint after a failure, unless another call has done so."""
        if not reason.startswith("etcdserver: "):  # otherwise the connection itself works
            endpoint.reset()
        if self.current is endpoint:
            self.current = self.endpoints[(self.endpoints.index(endpoint) + 1) % len(self.endpoints)]
            self.moved_at = monotonic()
            logger().debug("%s failed: %s", endpoint.url, reason)

    def watch_over(self, endpoint: Endpoint, heard_at: float) -> float:
        """Check an idle watch's member if that is due, and return the seconds until the next call."""
        step = self.step_seconds
        due_at = max(max(heard_at, endpoint.had_leader_at) + step, endpoint.next_check_at.get(STREAMS, NEVER))
        left = due_at - monotonic()
        if left > 0:
            return min(left, step)
        self.suspect(endpoint, STREAMS, step)
        return step

    def suspect(self, endpoint: Endpoint, probe: Probe, interval: float) -> None:
        """Check a silent endpoint in the background, at most once per `interval`."""
        now = monotonic()
        if not self.can_fail_over or now < endpoint.next_check_at.get(probe, NEVER):
            return
        endpoint.next_check_at[probe] = now + self._check_seconds

        async def check() -> None:
            try:
                if probe is ELECTION:
                    await self._follow_election(endpoint)
                elif better := await self._find_better(endpoint, probe):
                    if self.current is endpoint:
                        self.current = better
                    self.moved_at = monotonic()
                    endpoint.fail(probe)
                    logger().info("%s has stopped serving; failing over to %s", endpoint.url, better.url)
            finally:
                endpoint.next_check_at[probe] = now + interval

        with suppress(RuntimeError):  # Python 3.12 starts no threads at exit
            runtime.spawn(check, "pyetcd-probe")
        if probe is HAS_LEADER:
            self.suspect(endpoint, ELECTION, interval)

    async def _follow_election(self, endpoint: Endpoint) -> None:
        """Record a change of leader, once the member has applied all writes that have survived it."""
        deadline, changed_at = Deadline(self._check_seconds), endpoint.leader_changed_at
        while self.can_fail_over and not deadline.passed():
            with closing(endpoint.probe(ELECTION, deadline)) as call:
                reply = await call.wait(None)
            if reply is None or reply[3] not in (LEADER_CHANGED.message, NO_LEADER.message):
                if is_healthy(reply):
                    endpoint.leader_changed_at = changed_at
                return
            changed_at = monotonic()
            await runtime.sleep(self.step_seconds)

    async def _find_better(self, suspect: Endpoint, probe: Probe) -> Endpoint | None:
        """Return an endpoint that passes the probe while `suspect` does not."""
        began_at, deadline = monotonic(), Deadline(self._check_seconds)
        with ExitStack() as calls:

            def send(endpoint: Endpoint) -> runtime.Call:
                return calls.enter_context(closing(endpoint.probe(probe, deadline)))

            own = send(suspect)
            if is_healthy(await own.wait(self.step_seconds)) or not self.can_fail_over:
                return None
            others = {endpoint: send(endpoint) for endpoint in self.endpoints if endpoint is not suspect}
            while others:
                await runtime.sleep(self.step_seconds)
                replies = {endpoint: await call.wait(0) for endpoint, call in others.items()}
                verdict = await own.wait(0)
                merely_busy = verdict is None and suspect.replied_at > began_at
                if is_healthy(verdict) or merely_busy:
                    break
                for endpoint, reply in replies.items():
                    if is_healthy(reply):
                        return endpoint
                    if reply is not None:
                        del others[endpoint]
        return None

    def close(self) -> None:
        self.can_fail_over = False
        for endpoint in self.endpoints:
            endpoint.close()
