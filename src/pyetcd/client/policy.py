"""Decides whether a failed request is sent again, and when.

A write is sent again only if it certainly had no effect: it never left the process, or the member refused it
before proposing it. `proto.retries` has the rules that all our clients share. This one also asks members to
refuse requests while they have no leader, which makes those requests safe to send elsewhere.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from pyetcd.proto import errors as status
from pyetcd.proto import retries
from pyetcd.proto.splice import fields

PAUSE_SECONDS_MAX = 0.5
STATUS = "/etcdserverpb.Maintenance/Status"
_COMMITTED_FIELD, _APPLIED_FIELD = 5, 7  # of StatusResponse

HTTP_STATUS = "unexpected HTTP status code received from server: "  # no member answers like that
_NOT_FORWARDED = tuple(f"{HTTP_STATUS}{code}" for code in (30, 401, 403, 404, 405))
_NOT_GRPC = (HTTP_STATUS, "server closed the stream without")

_NOT_PROPOSED = (
    status.NO_LEADER.message,
    status.TOO_MANY_REQUESTS.message,
    status.NOT_SUPPORTED_FOR_LEARNER.message,
    "raft proposal dropped",
    retries.TURNED_AWAY,
)
_INTERRUPTED = (status.CANCELED_CODE, status.DEADLINE_EXCEEDED_CODE, status.INTERNAL, status.UNAVAILABLE)
_CONTEXT_ERRORS = (retries.TOO_LATE, "context canceled")  # older servers send these with the code Unknown


class Reply(NamedTuple):
    """An item of `Calls.drain` after its call's number: a message, or else the status that ends the call."""

    message: bytes | None
    code: int
    text: str
    unsent: bool


class Probe:
    """A cheap request that shows whether a member can serve some kind of call."""

    def __init__(self, path: str, request: bytes, *, needs_leader: bool) -> None:
        self.path = path
        self.request = request
        self.needs_leader = needs_leader
        self.metadata = retries.metadata("", has_leader=needs_leader)  # of a call without a token


RESPONDS = Probe(retries.HEALTH, b"", needs_leader=False)
HAS_LEADER = Probe(retries.HEALTH, b"", needs_leader=True)
# A linearizable read of the key "\0". It exposes a partition before the member itself notices, and a change
# of leader fails it.
HAS_QUORUM = Probe("/etcdserverpb.KV/Range", b"\x0a\x01\x00", needs_leader=True)


class Rpc:
    """A method such as `KV/Put`, what it `needs` of a member, and whether sending it twice is harmless."""

    def __init__(self, method: str, needs: Probe = HAS_QUORUM, *, repeatable: bool = False) -> None:
        self.path = method if method.startswith("/") else f"/etcdserverpb.{method}"
        self.needs = needs
        self.repeatable = repeatable


def failure(text: str, code: int = status.UNAVAILABLE, *, unsent: bool = False) -> Reply:
    """Return the reply for a call that the client itself has given up."""
    return Reply(None, code, text, unsent)


def is_transient(code: int, text: str) -> bool:
    """Return whether another member, or a later attempt, may succeed."""
    if text == status.UNHEALTHY.message:  # a membership change was refused
        return False
    return (
        code in _INTERRUPTED or text in _NOT_PROPOSED or text in _CONTEXT_ERRORS or text.startswith(_NOT_GRPC)
    )


def was_turned_away(text: str) -> bool:
    """Return whether a web server or a proxy has refused a request instead of passing it to a member."""
    return text.startswith(_NOT_FORWARDED)


def may_have_applied(code: int, text: str, unsent: bool) -> bool:
    if unsent or text in _NOT_PROPOSED or was_turned_away(text):
        return False
    return code == status.UNKNOWN or is_transient(code, text)


def is_healthy(reply: Reply | None) -> bool:
    """Return whether a probe succeeded. A refusal such as "permission denied" counts as a response."""
    return reply is not None and not is_transient(reply.code, reply.text)


def is_electing(reply: Reply | None) -> bool:
    """Return whether a member has refused a probe because of an election."""
    return reply is not None and reply.text in (status.LEADER_CHANGED.message, status.NO_LEADER.message)


def has_applied_all(reply: Reply | None) -> bool:
    """Return whether a reply to STATUS shows that the member has no committed entry left to apply."""
    if reply is None or reply.message is None:
        return False
    numbers = {number: value for number, _, value, _ in fields(reply.message)}
    return numbers.get(_APPLIED_FIELD, 0) >= numbers.get(_COMMITTED_FIELD, 0)


def allowed_rate(text: str) -> int:
    """Return the requests a second that a member allows, if it has refused one for that limit, or else 0."""
    number = text.removesuffix(" a second").rpartition(", at most ")[2]
    return int(number) if number.isdecimal() else 0


def is_certificate_error(text: str) -> bool:
    return "x509: " in text or "remote error: tls: " in text


def backoff(failures: int, endpoints: int = 1) -> float:
    """Return the pause after so many failures. It is 0 until each endpoint has been tried, then doubles."""
    rounds, rest = divmod(failures, endpoints)
    if rest:
        return 0.0
    longest = min(retries.RETRY_SECONDS * 2.0 ** min(rounds - 1, 16), PAUSE_SECONDS_MAX)
    return longest * (0.5 + os.urandom(1)[0] / 512)  # jitter that differs between forked workers
