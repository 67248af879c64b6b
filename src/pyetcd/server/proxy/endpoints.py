"""Tracks which of the cluster's endpoints are reachable, and picks them round-robin.

Each endpoint has one connection. It is probed before it gets any call, and again after a failure, with
exponential backoff. Calls go only to endpoints that have passed the probe.

Several endpoints are also probed while they are ready. One that reports NOT_SERVING is avoided while
another serves. The probe names the service that a stranded member does not serve, if the member knows it.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd._native import Calls, Channel
from pyetcd.net.dialing import cannot_dial
from pyetcd.net.endpoints import Target
from pyetcd.proto.errors import NOT_FOUND
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.retries import HEALTH, LINEARIZABLE, never_sent

PROBE_SECONDS: Final = 20.0
FIRST_PAUSE_SECONDS: Final = 0.25
LONGEST_PAUSE_SECONDS: Final = 20.0
PAUSE_GROWS: Final = 1.6
_POLL_SECONDS: Final = 0.5
_POLLS_BEFORE_LEAVING: Final = 4  # if the quorum is lost, the other members are stranded too by then
_NOT_SERVING: Final = HealthCheckResponse(status=HealthCheckResponse.NOT_SERVING).SerializeToString()

Dial = Callable[[Target], Channel]


class Endpoint:
    """One endpoint. `failure` says why its last probe failed, and is otherwise empty."""

    __slots__ = (
        "avoided_polls",
        "channel",
        "failure",
        "is_ready",
        "name",
        "pause",
        "problem",
        "serves",
        "service",
        "timer",
    )

    def __init__(self, name: str, channel: Channel | None, problem: str) -> None:
        self.name = name
        self.channel = channel
        self.problem = problem
        self.is_ready = False
        self.serves = True
        self.service = LINEARIZABLE  # which its probes name
        self.avoided_polls = 0  # in a row
        self.failure = ""
        self.pause = FIRST_PAUSE_SECONDS
        self.timer: asyncio.TimerHandle | None = None


class Endpoints:
    """All endpoints. `changed` is called when one becomes ready or fails, and `leave` when one has been
    avoided for a while."""

    def __init__(
        self,
        calls: Calls,
        dial: Dial,
        loop: asyncio.AbstractEventLoop,
        changed: Callable[[], None],
        leave: Callable[[Endpoint], None] = lambda endpoint: None,
    ) -> None:
        self._calls = calls
        self._dial = dial
        self._loop = loop
        self._changed = changed
        self._leave = leave
        self._all: list[Endpoint] = []
        self._probes: dict[int, Endpoint] = {}
        self._turn = 0

    @property
    def names(self) -> list[str]:
        return [endpoint.name for endpoint in self._all]

    def set(self, names: Sequence[str]) -> None:
        """Replace the list of endpoints. Calls in flight at removed endpoints continue."""
        known = {endpoint.name: endpoint for endpoint in self._all}
        wanted = dict.fromkeys(names)
        self._all = [known.pop(name) if name in known else self._new(name) for name in wanted]
        for endpoint in known.values():
            if endpoint.timer is not None:
                endpoint.timer.cancel()
        for endpoint in self._all:
            if not endpoint.failure and endpoint not in self._probes.values():
                self._probe(endpoint)

    def _new(self, name: str) -> Endpoint:
        target = Target(name)
        if target.problem:
            return Endpoint(name, None, cannot_dial(target))
        return Endpoint(name, self._dial(target), "")

    def renew(self) -> None:
        """Apply changed certificates to future connections, and probe failed endpoints at once."""
        for endpoint in self._all:
            if endpoint.channel is None:
                continue
            endpoint.channel.adopt(self._dial(Target(endpoint.name)))
            if endpoint.timer is not None:
                self._probe(endpoint)

    def pick(self) -> Endpoint | None:
        """Return the next ready endpoint, or None if none is ready."""
        for _ in self._all:
            self._turn = (self._turn + 1) % len(self._all)
            endpoint = self._all[self._turn]
            if endpoint.is_ready and not self._avoids(endpoint):
                return endpoint
        return None

    def _avoids(self, endpoint: Endpoint) -> bool:
        return not endpoint.serves and any(other.is_ready and other.serves for other in self._all)

    @property
    def failure(self) -> str:
        """The reason why no endpoint is reachable. It is empty unless all have failed."""
        if not self._all:
            return "no endpoints available"
        return self._all[0].failure if all(endpoint.failure for endpoint in self._all) else ""

    def lost(self, endpoint: Endpoint) -> None:
        """Take an endpoint out of rotation after a connection failure, and probe it."""
        if endpoint.is_ready and endpoint in self._all:
            endpoint.is_ready, endpoint.service = False, LINEARIZABLE
            self._probe(endpoint)

    def on_probe_result(
        self, number: int, code: int, text: str, unsent: bool, message: bytes | None = None
    ) -> bool:
        """Handle the result of a probe. Return False if call `number` was not a probe."""
        endpoint = self._probes.pop(number, None)
        if endpoint is None:
            return False
        if endpoint not in self._all:
            return True
        if never_sent(code, unsent):
            self._failed(endpoint, text)
        else:
            endpoint.is_ready, endpoint.failure, endpoint.pause = True, "", FIRST_PAUSE_SECONDS
            if code == NOT_FOUND:
                endpoint.service = ""
            self._answered(endpoint, serves=message != _NOT_SERVING)
        self._changed()
        return True

    def _answered(self, endpoint: Endpoint, serves: bool) -> None:
        endpoint.serves = serves
        endpoint.avoided_polls = endpoint.avoided_polls + 1 if self._avoids(endpoint) else 0
        if len(self._all) > 1:
            endpoint.timer = self._loop.call_later(_POLL_SECONDS, self._probe, endpoint)
        if endpoint.avoided_polls >= _POLLS_BEFORE_LEAVING:
            self._leave(endpoint)

    def _failed(self, endpoint: Endpoint, text: str) -> None:
        endpoint.is_ready, endpoint.failure, endpoint.service = False, text, LINEARIZABLE
        pause = endpoint.pause * random.uniform(0.8, 1.2)
        endpoint.pause = min(endpoint.pause * PAUSE_GROWS, LONGEST_PAUSE_SECONDS)
        endpoint.timer = self._loop.call_later(pause, self._probe, endpoint)

    def _probe(self, endpoint: Endpoint) -> None:
        """Send a probe, in place of any that is planned or under way."""
        if endpoint.timer is not None:
            endpoint.timer.cancel()
        endpoint.timer = None
        self._probes = {number: each for number, each in self._probes.items() if each is not endpoint}
        if endpoint.channel is None:
            endpoint.failure = endpoint.problem
            self._loop.call_soon(self._changed)
            return
        request = HealthCheckRequest(service=endpoint.service).SerializeToString()
        number = self._calls.unary(endpoint.channel, HEALTH, request, [], PROBE_SECONDS)
        self._probes[number] = endpoint
