"""Proposes a write again that was refused only because users or roles changed while it was under way.

Every member refuses such an *outdated* write before it changes anything, so a second copy is the only one
that can take effect. docs/internals/safety.md has the rule. Also:

* The caller is identified anew, like that of a new request. A signed token stays outdated.
* A connection's later writes wait until its outdated ones are decided, to keep their order.
* A write is repeated, or waits for others, only in the first half of its time. So a client rather gets the
  refusal than a timeout, whose outcome it cannot know.
* A member that was cut off repeats no write, because the fault may hide its cancellation.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

from pyetcd._native import Meta
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.requests import Waiter, Waiters
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest

_RAFT: Final = InternalRaftRequest
_CHECKED: Final = frozenset(  # against the auth revision, when they are applied
    {
        _RAFT.PUT_FIELD_NUMBER,
        _RAFT.DELETE_RANGE_FIELD_NUMBER,
        _RAFT.TXN_FIELD_NUMBER,
        _RAFT.LEASE_REVOKE_FIELD_NUMBER,
    }
)


class _Line:
    """The writes of one connection, each list with the oldest first."""

    def __init__(self) -> None:
        self.undecided: list[bytes] = []  # the entries that are outdated, and not applied yet
        self.refused: list[Waiter[Any]] = []
        self.later: list[Waiter[Any]] = []  # never proposed
        self.until = math.inf  # the loop time up to which those two wait


class OutdatedWrites:
    """Keeps the refused writes among the waiters, and passes them to `queue`, which the member sets."""

    def __init__(
        self, config: ServerConfig, identity: Callers, waiters: Waiters, clock: Callable[[], float]
    ) -> None:
        self.queue: Callable[[Waiter[Any]], None] = lambda waiter: None
        self._timeout_seconds = config.request_timeout_seconds
        self._heartbeat_seconds = config.heartbeat_interval_ms / 1000
        self._identity = identity
        self._auth = identity.auth
        self._waiters = waiters
        self._clock = clock
        self._revision = 0  # of the auth store, when the outdated writes were last looked for
        self._lines: dict[int, _Line] = {}  # by connection
        self._refused_at = -math.inf  # of any member's write

    def pause_seconds(self) -> float:
        """Return how long the next change of users or roles should wait, so that repeated writes pass first.

        Changes in quick succession would outdate each copy in turn. A heartbeat interval covers the way from
        any member to the leader.
        """
        return max(self._refused_at + self._heartbeat_seconds - self._clock(), 0.0)

    def holds(self, data: bytes, meta: Meta) -> bool:
        """Keep a new write back if its connection has outdated ones, and return whether it is kept."""
        self._find_outdated(data)
        line = self._lines.get(meta.connection) if self._lines else None
        waiter = None if line is None else self._waiters.find(data)
        if line is None or waiter is None or waiter.kind not in _CHECKED:
            return False
        line.later.append(waiter)
        line.until = min(line.until, self._half_time(waiter, meta))
        return True

    def takes(self, waiter: Waiter[Any] | None) -> bool:
        """Note an entry that was refused as outdated. Return False if its waiter is to get that refusal."""
        now = self._refused_at = self._clock()
        meta = None if waiter is None else waiter.meta
        if waiter is None or meta is None or not waiter.may_repeat or now >= self._half_time(waiter, meta):
            return False
        try:
            caller = self._identity.caller(meta)
        except EtcdError as error:
            waiter.done(waiter.token, None, error)
            return True
        if caller is None or caller.revision < self._auth.revision:
            return False
        self._find_outdated(waiter.data)
        self._waiters.renew(waiter, caller)
        line = self._lines.setdefault(meta.connection, _Line())
        line.refused.append(waiter)
        line.until = min(line.until, self._half_time(waiter, meta))
        return True

    def release(self) -> None:
        """Queue the writes that need wait no longer. Call it after a run of entries, and at each tick."""
        if not self._lines:
            return
        now = self._clock()
        for connection, line in list(self._lines.items()):
            while line.undecided and self._waiters.find(line.undecided[-1]) is None:
                line.undecided.pop()
            if not line.undecided or now >= line.until:
                del self._lines[connection]
                self._release(line)

    def stop_repeating(self) -> None:
        """Never repeat the writes that have arrived by now. Call it while this member is cut off."""
        for waiter in self._waiters.all():
            waiter.may_repeat = False
        for line in self._lines.values():
            line.undecided.clear()
        self.release()

    def _release(self, line: _Line) -> None:
        for data in line.undecided:
            overtaken = self._waiters.find(data)
            if overtaken is not None:
                overtaken.may_repeat = False
        for waiter in line.refused:
            if not waiter.may_repeat or not self._auth.enabled:  # or else later ones may have passed it
                self._waiters.drop(waiter.data, errors.AUTH_OLD_REVISION())
        for waiter in line.refused + line.later:
            if self._waiters.find(waiter.data) is waiter and self._identifies(waiter):
                self.queue(waiter)

    def _identifies(self, waiter: Waiter[Any]) -> bool:
        """Give a waiting write its caller as of now. If there is none any more, fail it and return False."""
        assert waiter.meta is not None, "only the writes of clients wait"
        try:
            caller = self._identity.caller(waiter.meta)
        except EtcdError as error:
            self._waiters.drop(waiter.data, error)
            return False
        self._waiters.renew(waiter, caller or waiter.caller)
        return True

    def _find_outdated(self, but: bytes) -> None:
        """After a change, open a line for each connection that has outdated entries other than `but`."""
        revision = self._auth.revision
        if revision == self._revision:
            return
        self._revision = revision
        found: dict[int, _Line] = {}
        for waiter in self._waiters.all():
            meta, caller = waiter.meta, waiter.caller
            if meta is None or caller is None or not caller.name or caller.revision >= revision:
                continue
            is_awaited = waiter.kind in _CHECKED and waiter.may_repeat and waiter.data != but
            if is_awaited and meta.connection not in self._lines:
                found.setdefault(meta.connection, _Line()).undecided.append(waiter.data)
        self._lines.update(found)

    def _half_time(self, waiter: Waiter[Any], meta: Meta) -> float:
        return waiter.since + min(self._timeout_seconds, meta.timeout_seconds or math.inf) / 2
