"""Chooses the endpoint for each of etcdctl's calls, and keeps one channel for each endpoint.

Each new connection gets a health check before it is used. A successful connect proves little:
the kernel accepts connections for a stopped server, and a server rejects a certificate only after the
handshake. Without the check, a write would be lost with such a connection.
"""

from __future__ import annotations

import os
from _queue import Empty, SimpleQueue
from _thread import get_ident, start_new_thread  # `threading` and `queue` take long to import
from time import monotonic

from pyetcd._native import Channel
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, BAD_CONNECTION, Exit
from pyetcd.net.dialing import Deadline, cannot_dial, keepalive, open_channel, silence
from pyetcd.net.endpoints import Target
from pyetcd.proto import retries
from pyetcd.proto.retries import UNAVAILABLE

LONGEST_DIAL_SECONDS = 20.0
FIRST_ROUND_SECONDS = 0.5  # how long one of several endpoints may take before the next is tried too


class CallError(Exception):
    """A call failed. `str()` gives clientv3's text. `unsent` means that no byte of the request has left."""

    def __init__(self, code: int, message: str, *, unsent: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.unsent = unsent

    def __str__(self) -> str:
        return retries.error_text(self.code, self.message)

    def as_grpc(self) -> str:
        """Return the text with its status code, as gRPC prints it."""
        return retries.grpc_text(self.code, self.message)


class Balancer:
    """Stays with one endpoint until it fails. Several threads may share it."""

    def __init__(self, settings: Settings, endpoints: list[str]) -> None:
        self._settings = settings
        self.targets = [Target(endpoint) for endpoint in endpoints]
        if not self.targets:
            raise Exit(BAD_CONNECTION, "etcdclient: no available endpoints")
        self._channels: list[Channel | None] = [None] * len(self.targets)
        self._current = int.from_bytes(os.urandom(2), "big") % len(self.targets)  # spreads the load
        self._tried: dict[int, int] = {}  # the endpoint of each thread's latest attempt
        self._suspects: set[int] = set()  # endpoints to probe again before their next use
        self._probe_seconds = [0.0] * len(self.targets)  # how long each one's latest answer took
        self._dial_seconds = settings.dial_timeout if settings.dial_timeout > 0 else LONGEST_DIAL_SECONDS

    def close(self) -> None:
        for channel in self._channels:
            if channel is not None:
                channel.close()

    def is_alive(self, seconds: float) -> bool:
        channel = self._channels[self._current]
        return channel is not None and silence(channel, seconds) is None

    def leave(self, *, probe_again: bool = False) -> None:
        """Leave the endpoint that this thread has tried, unless another thread already has."""
        failed = self._tried.pop(get_ident(), self._current)
        if self._current == failed:
            self._current = (failed + 1) % len(self.targets)
        if probe_again:
            self._suspects.add(failed)

    def channel(self, deadline: Deadline) -> Channel:
        """Return the current endpoint's channel, or move to one that answers sooner. Raises CallError."""
        first = self._tried[get_ident()] = self._current
        channel = self._channels[first]
        if channel is None or first in self._suspects:
            at, channel = self._first_to_answer(first, deadline)
            self._suspects.discard(at)
            self._tried[get_ident()] = at
            if self._current == first:
                self._current = at
        return channel

    def _first_to_answer(self, first: int, deadline: Deadline) -> tuple[int, Channel]:
        """Probe `first`, and while it is silent the following endpoints too.

        No probe is given up for a later one, because on a long link all endpoints are slow. One that has been
        slow gets a longer head start, or a learner nearby would always answer before a distant voter.
        """
        results: SimpleQueue[tuple[int, Channel | Exception]] = SimpleQueue()

        def probe(at: int) -> None:
            try:
                results.put((at, self._probe(at, deadline)))
            except Exception as error:
                results.put((at, error.with_traceback(None)))  # its frames would keep the channel open

        count, turn = len(self.targets), 0
        share = deadline.cap(float("inf")) / count  # so that the last endpoint has its turn in time
        pending: set[int] = set()
        while True:
            at = (first + turn) % count
            if at not in pending and (turn < count or first in pending):  # one that refused may be back
                pending.add(at)
                head_start = FIRST_ROUND_SECONDS + self._probe_seconds[at]
                start_new_thread(probe, (at,))
            else:
                head_start = FIRST_ROUND_SECONDS
            turn += 1
            try:
                at, result = results.get(timeout=min(head_start, share))
            except Empty:
                continue
            if not isinstance(result, Exception):
                return at, result
            pending.remove(at)
            if not pending or deadline.passed() or not isinstance(result, CallError):
                raise result

    def _probe(self, at: int, deadline: Deadline) -> Channel:
        """Return an endpoint's channel once it answers. Raise CallError if it is invalid or silent."""
        channel = self._channels[at] or self._dial(self.targets[at])
        began = monotonic()
        why = silence(channel, deadline.cap(self._dial_seconds))
        if why is not None:
            if self._channels[at] is channel:
                self._channels[at] = None  # it closes once no other thread's call uses it
            raise CallError(UNAVAILABLE, why, unsent=True)
        self._probe_seconds[at] = monotonic() - began
        self._suspects.add(at)  # if another has answered sooner, this one may lie unused for long
        self._channels[at] = channel
        return channel

    def _dial(self, target: Target) -> Channel:
        if target.problem:
            raise CallError(UNAVAILABLE, cannot_dial(target), unsent=True)
        ping, pong = keepalive(self._settings.keepalive_seconds, self._settings.keepalive_timeout)
        try:
            return open_channel(target, self._settings.tls, self._dial_seconds, ping, pong)
        except ValueError as error:
            raise Exit(BAD_ARGS, str(error)) from None
