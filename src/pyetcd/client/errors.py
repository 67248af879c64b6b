"""The client's exceptions. Invalid arguments raise TypeError or ValueError instead."""

from __future__ import annotations

from pyetcd.proto import errors as status


class EtcdError(Exception):
    """A call failed. `code` is the gRPC status code."""

    retryable: bool = False
    """Whether the call had no effect, and the same call may succeed after a pause."""

    def __init__(self, message: str, code: int = status.UNKNOWN) -> None:
        super().__init__(message)
        self.message = message
        self.code = code

    def explain(self, cause: str) -> None:
        """Add the likely cause to the text. `message` stays as the server sent it."""
        self.args = (f"{self.args[0]} ({cause})",)


class Unavailable(EtcdError):
    """No member served the request in time. It had no effect, so it is safe to try again."""

    retryable = True


class OutcomeUnknown(EtcdError):
    """A write was sent but not confirmed. It may have taken effect, or may still do so."""


class Compacted(EtcdError):
    """The requested revision has been compacted.

    For a watch, `revision` is the oldest one at which a new watch can start. For a read it is 0, because the
    server does not report it.
    """

    def __init__(self, message: str, code: int = status.OUT_OF_RANGE, revision: int = 0) -> None:
        super().__init__(message, code)
        self.revision = revision


class FutureRevision(EtcdError):
    """The cluster has not reached the requested revision."""


class ClusterChanged(FutureRevision):
    """A watch has reconnected to a cluster with another ID, where its revision means nothing."""


class InvalidRequest(EtcdError):
    """The server refused the request, for example because it is too large or names an unknown user."""


class RateExceeded(InvalidRequest):
    """The user, the connection or a prefix has exceeded its rate. Nothing was done, so try again later."""

    retryable = True


class AuthenticationFailed(EtcdError):
    """The credentials are missing, wrong or expired."""


class PermissionDenied(EtcdError):
    """The user's roles do not allow the request."""


class NoSpace(EtcdError):
    """The database has reached its quota. Only Go etcd may have applied the write all the same."""


class Conflict(EtcdError):
    """Until the timeout, others kept changing the keys of a read-modify-write, or had a registration's key.

    A lock or a recipe raises it if others use its name for other data, or with another size. Nothing was
    written. Only the first of these causes is `retryable`.
    """


class ConditionFailed(EtcdError):
    """A condition that was passed to `transact` does not hold. Nothing was written."""


class LeaseNotFound(EtcdError):
    """The lease has expired, was revoked or never existed."""


class LeaseLost(EtcdError):
    """A lease that the client kept alive has ended, or could not be renewed in time."""


class LockLost(LeaseLost):
    """A lock, a leadership, a shard or a job was lost before its holder released it."""


class LockTimeout(EtcdError, TimeoutError):
    """Someone else held the lock or the leadership for the whole timeout."""

    retryable = True


class Cancelled(EtcdError):
    """A wait for a lock or a leadership was ended by `cancel` or `resign`."""


class BadSetting(EtcdError):
    """The model of some settings refuses the value of `key`, or needs that key."""

    def __init__(self, key: str, reason: str) -> None:
        super().__init__(f"the setting {key!r} is bad: {reason}", status.INVALID_ARGUMENT)
        self.key = key
        self.reason = reason

    def __reduce__(self) -> tuple[type[BadSetting], tuple[str, str]]:
        return type(self), (self.key, self.reason)


class ClientClosed(EtcdError):
    """The client was used after `close`."""


_BY_MESSAGE: dict[str, type[EtcdError]] = {
    status.COMPACTED.message: Compacted,
    status.FUTURE_REVISION.message: FutureRevision,
    status.NO_SPACE.message: NoSpace,
    status.LEASE_NOT_FOUND.message: LeaseNotFound,
    status.AUTH_FAILED.message: AuthenticationFailed,
    status.USER_EMPTY.message: AuthenticationFailed,
    status.AUTH_OLD_REVISION.message: AuthenticationFailed,
}
_BY_CODE: dict[int, type[EtcdError]] = {
    status.INVALID_ARGUMENT: InvalidRequest,
    status.NOT_FOUND: InvalidRequest,
    status.RESOURCE_EXHAUSTED: InvalidRequest,
    status.FAILED_PRECONDITION: InvalidRequest,
    status.OUT_OF_RANGE: InvalidRequest,
    status.PERMISSION_DENIED_CODE: PermissionDenied,
    status.UNAUTHENTICATED: AuthenticationFailed,
    status.UNAVAILABLE: Unavailable,
}


def from_status(code: int, message: str) -> EtcdError:
    """Return the exception for a request that the server refused."""
    if message.startswith(status.RATE_EXCEEDED):
        return RateExceeded(message, code)
    return (_BY_MESSAGE.get(message) or _BY_CODE.get(code, EtcdError))(message, code)


def from_cancel_reason(reason: str) -> EtcdError:
    """Return the exception for a watch that the server ended. The reason may be a formatted gRPC status."""
    name, _, message = reason.removeprefix("rpc error: code = ").partition(" desc = ")
    if name in status.CODE_NAMES:
        return from_status(status.CODE_NAMES.index(name), message)
    return from_status(status.INVALID_ARGUMENT, reason or status.WATCH_CANCELED.message)
