"""etcdctl's blocking client: enforces deadlines, logs in and retries.

A call waits for a reachable endpoint until its deadline. `proto.retries` decides whether a failed call may be
sent again. Like Go's etcdctl, it also repeats a call that has waited for a leader in vain. Each retry goes to
the next endpoint. If the server rejects a stale token, the client logs in again first.
"""

from __future__ import annotations

from pyetcd._native import ClientStream, RpcError
from pyetcd.base.quorum import quorum_of
from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.connection.balancer import Balancer, CallError
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_CONNECTION, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite, retries
from pyetcd.proto.retries import AUTHENTICATE, DEADLINE_EXCEEDED, INTERNAL

REDIAL_SECONDS = (0.05, 1.0)  # the first pause after no endpoint could be reached, and the longest
LOGGER = "etcd-client"

CANCELED = 1
RESOURCE_EXHAUSTED = 8
_DEADLINE_MARGIN_SECONDS = 1.0  # a server may see the call's own deadline pass slightly before we do


class Client:
    """Makes calls to `endpoints`, which default to those of the settings.

    Failed attempts are logged under the name `logger`. An empty name turns that off.
    """

    def __init__(self, settings: Settings, endpoints: list[str] | None = None, logger: str = LOGGER) -> None:
        self.settings = settings
        self.logger = logger
        self._balancer = Balancer(settings, endpoints or settings.endpoints)
        self._token = settings.token
        self._streams = 0
        if self._has_login():
            try:
                self._authenticate(Deadline(settings.dial_timeout))
            except CallError as error:
                raise Exit(BAD_CONNECTION, str(error)) from None

    def close(self) -> None:
        self._balancer.close()

    def call(
        self, path: str, request: lite.Message, answer_type: str, deadline: Deadline, *, reads: bool
    ) -> lite.Message:
        """Call the method at `path`, with retries. Raise CallError if it finally fails."""
        data = self._call(path, _encoded(request), deadline, reads)
        answer = lite.decode(answer_type, data)
        if self.settings.format == "protobuf":  # for any other format, it would only take memory
            answer.received = data
        return answer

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
        return self._balancer.channel(opening).stream(path, metadata, deadline.left())

    @property
    def token(self) -> str:
        """The token from the login or the command line, or an empty string."""
        return self._token

    @property
    def endpoint_count(self) -> int:
        return len(self._balancer.targets)

    @property
    def has_others(self) -> bool:
        """Whether there is another endpoint to fail over to."""
        return self.endpoint_count > 1

    def next_endpoint(self) -> None:
        """Switch to the next endpoint after this thread's stream has failed."""
        self._balancer.leave(probe_again=self.has_others)

    def _once(self, path: str, payload: bytes, deadline: Deadline) -> bytes:
        """Make one attempt at the current endpoint. Raise CallError if it fails."""
        _check_size(len(payload), self.settings.send_bytes_max, sent=True)
        metadata = retries.metadata("" if path == AUTHENTICATE else self._token)
        try:
            answer = self._balancer.channel(deadline).unary(path, payload, metadata, deadline.left())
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
                self._balancer.leave()
                unreachable += 1
                if unreachable % len(self._balancer.targets) == 0:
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
            may_repeat = stale or self._may_repeat(failure, reads) or _met_no_leader(failure, deadline)
            if not may_repeat or attempt >= retries.ATTEMPTS_MAX:
                raise failure
            self._balancer.leave()
            if attempt % quorum_of(len(self._balancer.targets)) == 0:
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

    def _note(self, path: str, attempt: int, failure: CallError) -> None:
        if not self.logger or failure.message == retries.TURNED_AWAY:
            return
        notes.warn(
            "retrying of unary invoker failed",
            {
                # clientv3 identifies a client by its memory address.
                "target": f"etcd-endpoints://0x{id(self):x}/{self._balancer.targets[0].name}",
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


def _met_no_leader(failure: CallError, deadline: Deadline) -> bool:
    """Return whether a member gave up on a request that it could not propose, well before `deadline`."""
    left = deadline.left()
    is_early = left is None or left > _DEADLINE_MARGIN_SECONDS
    return is_early and (failure.code, failure.message) == (DEADLINE_EXCEEDED, retries.TOO_LATE)


def _check_size(size: int, limit: int, *, sent: bool) -> None:
    if size > limit:
        raise CallError(RESOURCE_EXHAUSTED, retries.too_large(size, limit, sent=sent))
