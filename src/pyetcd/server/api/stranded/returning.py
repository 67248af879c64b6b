"""Recognises a call that keeps coming back after it was turned away, because no other member serves it.

A client does not mark its retries, and a proxy may open a connection for each. So they are identified by
their host, request, token and deadline. A mistake costs only time or a retry, and never repeats a write.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from typing import Final

from pyetcd._native import Meta
from pyetcd.member.client_requests.clients import REPEATING, Client

CALLS_MAX: Final = 10_000  # about 10 MB
EQUAL_CALLS_MAX: Final = 100
DEADLINE_STEP_SECONDS: Final = 0.2  # each attempt states the time that remains, so its deadline varies
READER_PAUSE_SECONDS: Final = 1.5  # jetcd pauses for 0.5 s before its second attempt, and 1 s before its last
# Of the request timeout: 14 attempts. Of three members, a client meets this one so often once in a million.
PATIENCE_SHARE: Final = 0.14


class Attempts:
    """The recent attempts of a call, and of those that look the same."""

    def __init__(self, timeout_seconds: float) -> None:
        self._timeout_seconds = timeout_seconds
        self._first_at = self._last_at = float("-inf")
        self._expected: deque[float] = deque(maxlen=EQUAL_CALLS_MAX)  # when those that were let in time out

    def admit(self, client: Client, now: float, round_seconds: float) -> bool:
        """Record an attempt, and return whether to let it in. A client that repeats its calls tries all
        members within `round_seconds`."""
        return self._admit_repeated(now, round_seconds) if client in REPEATING else self._admit_reread(now)

    def _admit_repeated(self, now: float, round_seconds: float) -> bool:
        """Let a call in once it has kept coming back, and when it returns after its timeout here."""
        if now > self._last_at + round_seconds:
            self._first_at = now
        self._last_at = now
        if now < self._first_at + PATIENCE_SHARE * self._timeout_seconds:
            due = [at for at in self._expected if at <= now <= at + round_seconds]
            if not due:
                return False
            self._expected.remove(due[0])
        self._expected.append(now + self._timeout_seconds)
        return True

    def _admit_reread(self, now: float) -> bool:
        """Let in all but the first attempt, because this client has only a few."""
        is_expected = any(at <= now <= at + READER_PAUSE_SECONDS for at in self._expected)
        self._expected.append(now + self._timeout_seconds if is_expected else now)
        return is_expected


class ReturningCalls:
    def __init__(self, timeout_seconds: float) -> None:
        self._timeout_seconds = timeout_seconds
        self.by_identity: OrderedDict[int, Attempts] = OrderedDict()

    def attempts_of(self, method: str, payload: bytes, meta: Meta, now: float) -> Attempts:
        remaining = meta.timeout_seconds
        deadline = 0 if remaining is None else round((now + remaining) / DEADLINE_STEP_SECONDS)
        identity = hash((meta.peer.rpartition(":")[0], method, payload, meta.token, deadline))
        known = self.by_identity.pop(identity, None)
        self.by_identity[identity] = known or Attempts(self._timeout_seconds)
        if len(self.by_identity) > CALLS_MAX:
            self.by_identity.popitem(last=False)
        return self.by_identity[identity]
