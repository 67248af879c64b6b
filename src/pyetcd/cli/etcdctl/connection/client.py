"""etcdctl's blocking client: chooses endpoints, enforces deadlines, logs in and retries.

A call waits for a reachable endpoint until its deadline. `proto.retries` decides whether a failed call may be
sent again. Each retry goes to the next endpoint. If the server rejects a stale token, the client logs in
again first.

The client sends a health check on each new connection before it uses it. A successful connect proves little:
the kernel accepts connections for a stopped server, and a server rejects a certificate only after the
handshake. Without the check, a write would be lost with such a connection.
"""

from __future__ import annotations

import os
from _queue import Empty, SimpleQueue
from _thread import (
    get_ident,
    start_new_thread,
)  # `threading` and `queue` would slow the start of every command
from time import monotonic

from pyetcd._native import Channel, ClientStream, RpcError
from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, BAD_CONNECTION, Exit
from pyetcd.net.dialing import Deadline as Deadline
from pyetcd.net.dialing import cannot_dial, keepalive, open_channel, silence
from pyetcd.net.endpoints import Target
from pyetcd.proto import lite, retries
from pyetcd.proto.retries import AUTHENTICATE, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE

LONGEST_DIAL_SECONDS = 20.0
REDIAL_SECONDS = (0.05, 1.0)  # the first pause after no endpoint could be reached, and the longest
LOGGER = "etcd-client"

CANCELED = 1
RESOURCE_EXHAUSTED = 8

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


class Client:
    """Makes calls to `endpoints`, which default to those of the settings.

    Failed attempts are logged under the name `logger`. An empty name turns that off.
    """

    def __init__(self, settings: Settings, endpoints: list[str] | None = None, logger: str = LOGGER) -> None:
        self.settings = settings
        self.logger = logger
        self._targets = [Target(endpoint) for endpoint in endpoints or settings.endpoints]
        if not self._targets:
            raise Exit(BAD_CONNECTION, "etcdclient: no available endpoints")
        self._channels: list[Channel | None] = [None] * len(self._targets)
        self._current = int.from_bytes(os.urandom(2), "big") % len(self._targets)  # spreads the load
        self._tried: dict[int, int] = {}  # the endpoint of each thread's latest attempt
        self._suspects: set[int] = set()  # endpoints to probe again before their next use
        self._probe_seconds = [0.0] * len(self._targets)  # how long each one's latest answer took
        self._dial_seconds = settings.dial_timeout if settings.dial_timeout > 0 else LONGEST_DIAL_SECONDS
        self._token = settings.token
        self._streams = 0
        if self._has_login():
            try:
                self._authenticate(Deadline(settings.dial_timeout))
            except CallError as error:
                raise Exit(BAD_CONNECTION, str(error)) from None

    def close(self) -> None:
        for channel in self._channels:
            if channel is not None:
                channel.close()

    def call(
        self, path: str, request: lite.Message, answer_type: str, deadline: Deadline, *, reads: bool
    ) -> lite.Message:
        """Call the method at `path`, with retries. Raise CallError if it finally fails."""
        return lite.decode(answer_type, self._call(path, _encoded(request), deadline, reads))

    def stream(
        self, path: str, deadline: Deadline, *, has_leader: bool = False, opening: Deadline | None = None
    ) -> ClientStream:
        """Open a stream at the current endpoint. Raises CallError; the stream's `recv` raises RpcError.

        `opening` limits the dial and the login, for a stream that may itself last longer.
        """
        opening = opening or deadline
        if self._streams and self._has_login():
            # A restarted server may have forgotten the token, and only unary calls report that.
            self._authenticate(opening)
        self._streams += 1
        metadata = retries.metadata(self._token, has_leader=has_leader)
        return self._channel(opening).stream(path, metadata, deadline.left())

    @property
    def token(self) -> str:
        """The token from the login or the command line, or an empty string."""
        return self._token

    @property
    def has_others(self) -> bool:
        """Whether there is another endpoint to fail over to."""
        return len(self._targets) > 1

    def is_alive(self, seconds: float) -> bool:
        """Return whether the current endpoint responds within `seconds`. Kept for released programs."""
        channel = self._channels[self._current]
        return channel is not None and silence(channel, seconds) is None

    def next_endpoint(self) -> None:
        """Switch to the next endpoint after this thread's stream has failed."""
        failed = self._leave_endpoint()
        if self.has_others:
            self._suspects.add(failed)

    def _leave_endpoint(self) -> int:
        """Leave the endpoint that this thread has tried, unless another thread already has. Return it."""
        failed = self._tried.pop(get_ident(), self._current)
        if self._current == failed:
            self._current = (failed + 1) % len(self._targets)
        return failed

    def _once(self, path: str, payload: bytes, deadline: Deadline) -> bytes:
        """Make one attempt at the current endpoint. Raise CallError if it fails."""
        _check_size(len(payload), self.settings.send_bytes_max, sent=True)
        metadata = retries.metadata("" if path == AUTHENTICATE else self._token)
        try:
            answer = self._channel(deadline).unary(path, payload, metadata, deadline.left())
        except RpcError as error:
            raise CallError(error.code, error.message, unsent=error.unsent) from None
        if self.settings.recv_bytes_max > 0:
            _check_size(len(answer), self.settings.recv_bytes_max, sent=False)
        return answer

    def _call(self, path: str, payload: bytes, deadline: Deadline, reads: bool) -> bytes:
        attempt = unreachable = 0
        pause, longest_pause = REDIAL_SECONDS
        while True:
            try:
                return self._once(path, payload, deadline)
            except CallError as error:
                failure = error
            if retries.never_sent(failure.code, failure.unsent):
                self._leave_endpoint()
                unreachable += 1
                if unreachable % len(self._targets) == 0:
                    deadline.sleep(pause)
                    pause = min(pause * 1.6, longest_pause)
                if not deadline.passed():
                    continue
                failure = CallError(DEADLINE_EXCEEDED, f"latest balancer error: {failure.message}")
            self._note(path, attempt, failure)
            if deadline.passed() and failure.code in (CANCELED, DEADLINE_EXCEEDED):
                raise CallError(DEADLINE_EXCEEDED, retries.TOO_LATE)
            stale = path != AUTHENTICATE and self._caller_is_stale(failure)
            if stale and self._has_login():
                self._authenticate(deadline)
            attempt += 1
            if not (stale or self._may_repeat(failure, reads)) or attempt >= retries.ATTEMPTS_MAX:
                raise failure
            self._leave_endpoint()
            if attempt % (len(self._targets) // 2 + 1) == 0:
                deadline.sleep(retries.RETRY_SECONDS)  # after each round over a quorum of the endpoints

    def _may_repeat(self, failure: CallError, reads: bool) -> bool:
        return retries.may_resend(
            failure.code, failure.message, reads=reads, unsent=failure.unsent, skip_learners=self.has_others
        )

    def _caller_is_stale(self, failure: CallError) -> bool:
        """Return whether to retry because the caller's token or permissions have changed.

        This includes a caller that a certificate identifies. A token from the command line cannot be renewed.
        """
        if self.settings.token:
            return False
        return retries.credentials_are_stale(failure.message, can_log_in=self._has_login())

    def _has_login(self) -> bool:
        return bool(self.settings.username and self.settings.password)

    def _authenticate(self, deadline: Deadline) -> None:
        request = lite.Message(
            "etcdserverpb.AuthenticateRequest", name=self.settings.username, password=self.settings.password
        )
        try:
            answer = self._call(AUTHENTICATE, _encoded(request), deadline, False)
        except CallError as error:
            if error.message != retries.AUTH_NOT_ENABLED:
                raise
            self._token = ""
            return
        self._token = lite.decode("etcdserverpb.AuthenticateResponse", answer).text("token")

    def _channel(self, deadline: Deadline) -> Channel:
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

        count, turn = len(self._targets), 0
        head_start = deadline.cap(count * FIRST_ROUND_SECONDS) / count
        pending: set[int] = set()
        while True:
            at = (first + turn) % count
            if at not in pending and (turn < count or first in pending):  # one that refused may be back
                pending.add(at)
                seconds = head_start + self._probe_seconds[at]
                start_new_thread(probe, (at,))
            else:
                seconds = head_start
            turn += 1
            try:
                at, result = results.get(timeout=seconds)
            except Empty:
                continue
            if not isinstance(result, Exception):
                return at, result
            pending.remove(at)
            if not pending or deadline.passed() or not isinstance(result, CallError):
                raise result

    def _probe(self, at: int, deadline: Deadline) -> Channel:
        """Return an endpoint's channel once it answers. Raise CallError if it is invalid or silent."""
        channel = self._channels[at] or self._dial(self._targets[at])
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
        ping, pong = keepalive(self.settings.keepalive_seconds, self.settings.keepalive_timeout)
        try:
            return open_channel(target, self.settings.tls, self._dial_seconds, ping, pong)
        except ValueError as error:
            raise Exit(BAD_ARGS, str(error)) from None

    def _note(self, path: str, attempt: int, failure: CallError) -> None:
        if not self.logger:
            return
        notes.warn(
            "retrying of unary invoker failed",
            {
                # clientv3 identifies a client by its memory address.
                "target": f"etcd-endpoints://0x{id(self):x}/{self._targets[0].name}",
                "method": path,
                "attempt": attempt,
                "error": failure.as_grpc(),
            },
            caller="v3/retry_interceptor.go:68",
            logger=self.logger,
        )


def _encoded(request: lite.Message) -> bytes:
    try:
        return request.encode()
    except UnicodeEncodeError:
        text = "grpc: error while marshaling: string field contains invalid UTF-8"
        raise CallError(INTERNAL, text) from None


def _check_size(size: int, limit: int, *, sent: bool) -> None:
    if size > limit:
        raise CallError(RESOURCE_EXHAUSTED, retries.too_large(size, limit, sent=sent))
