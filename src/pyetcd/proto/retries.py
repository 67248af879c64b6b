"""The retry rules of etcd's clientv3, shared by the typed client, etcdctl, the gRPC proxy and discovery.

**A write is sent again only if it had no effect.** A client knows that in four cases:

* The request never left the process (`never_sent`). Only the wire's `unsent` flag proves this. The status
  text does not, because a proxy that loses a write forwards the text of its own connection error.
* A learner refused the request (`may_resend`).
* A stranded member turned it away (`TURNED_AWAY`).
* The server refused the caller's credentials as out of date (`credentials_are_stale`).

A read is also sent again after any other Unavailable status.

Each client schedules its own attempts, since one blocks, one uses callbacks and one uses coroutines. The
module also has the metadata and the error texts that they share. etcdctl loads it on every run, so it imports
the table of errors only after a call has failed.
"""

from __future__ import annotations

from pyetcd.base.runtime.version import API_VERSION as API_VERSION

ATTEMPTS_MAX = 100
RETRY_SECONDS = 0.025
DEFAULT_SEND_BYTES = 2 << 20
AUTHENTICATE = "/etcdserverpb.Auth/Authenticate"
HEALTH = "/grpc.health.v1.Health/Check"  # probes a connection: any response will do, even Unimplemented
LINEARIZABLE = "pyetcd.Linearizable"  # the health service that a stranded member does not serve
TOO_LATE = "context deadline exceeded"

DEADLINE_EXCEEDED = 4
INTERNAL = 13
UNAVAILABLE = 14

TURNED_AWAY = "there is no connection available"  # clientv3 repeats even a write on this text
AUTH_NOT_ENABLED = "etcdserver: authentication is not enabled"
_LEARNER = "etcdserver: rpc not supported for learner"
_STALE = ("etcdserver: invalid auth token", "etcdserver: revision of auth store is old")
_USER_EMPTY = "etcdserver: user name is empty"


def never_sent(code: int, unsent: bool) -> bool:
    """Return whether a call failed because its endpoint was unreachable, before any byte of it left."""
    return code == UNAVAILABLE and unsent


def may_resend(code: int, message: str, *, reads: bool, unsent: bool, skip_learners: bool = False) -> bool:
    """Return whether a failed call may be sent again unchanged.

    `reads` says that the request changes nothing. A client sets `skip_learners` if it wants to try another
    endpoint when a learner refuses the request.
    """
    if never_sent(code, unsent) or (skip_learners and message == _LEARNER):
        return True
    return code == UNAVAILABLE and (reads or message == TURNED_AWAY)


def credentials_are_stale(message: str, *, can_log_in: bool = False) -> bool:
    """Return whether the server refused a call, without effect, because its credentials are out of date.

    With `can_log_in` a missing token counts too: authentication was enabled after the client connected.
    """
    return message in _STALE or (can_log_in and message == _USER_EMPTY)


def may_reopen(code: int) -> bool:
    """Return whether a watch or keep-alive stream that ended with this code may be opened again."""
    return code in (UNAVAILABLE, INTERNAL)


def metadata(token: str, *, has_leader: bool = False) -> list[tuple[str, str]]:
    """Return the metadata of an attempt. With `has_leader`, a member without a leader ends the call."""
    pairs = [("client-api-version", API_VERSION)]
    if token:
        pairs.append(("token", token))
    if has_leader:
        pairs.append(("hasleader", "true"))
    return pairs


def too_large(size: int, limit: int, *, sent: bool) -> str:
    """Return grpc-go's message for a request (`sent`) or a response that exceeds the client's limit."""
    return f"{'trying to send' if sent else 'grpc: received'} message larger than max ({size} vs. {limit})"


def error_text(code: int, message: str) -> str:
    """Format a status as clientv3 does: etcd's own errors and timeouts appear without their code."""
    if message.startswith("etcdserver: ") or message == TOO_LATE:
        return message
    return grpc_text(code, message)


def grpc_text(code: int, message: str) -> str:
    """Format a status as grpc-go does."""
    from pyetcd.proto.errors import CODE_NAMES

    name = CODE_NAMES[code] if code < len(CODE_NAMES) else f"Code({code})"
    return f"rpc error: code = {name} desc = {message}"
