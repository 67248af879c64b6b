"""Detects the loss of the leader, and ends the streams that require one (`hasleader`).

Like etcd, the proxy watches an unused key from a revision that is never reached. The member ends that watch
when it loses its leader. A member of 0.4.0 does so too if its disk hangs, but still renews leases. So
keep-alive streams end only if a unary call that requires a leader is refused as well.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

from pyetcd._native import Meta
from pyetcd.proto.errors import NO_LEADER
from pyetcd.proto.retries import HEALTH
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchResponse
from pyetcd.server.proxy.calls import CallContext
from pyetcd.server.proxy.upstream import Upstream
from pyetcd.server.proxy.watch_line import WatchLine

KEY: Final = b"__lostleader"
NEVER: Final = (1 << 63) - 3
RETRY_SECONDS: Final = 0.1
_CHECK_SECONDS: Final = 5.0


class Ending(Protocol):
    """A client's stream."""

    def end(self, code: int, text: str) -> None: ...


def wants_leader(meta: Meta) -> bool:
    return ("hasleader", "true") in meta.headers


class LeaderWatch:
    """Ends `streams` and `renewals` when the leader is lost."""

    def __init__(
        self, line: WatchLine, loop: asyncio.AbstractEventLoop, upstream: Upstream | None = None
    ) -> None:
        self._upstream = upstream
        self._line = line
        self._loop = loop
        self.has_leader = self.can_renew = True  # assumed until the watch fails
        self.streams: set[Ending] = set()
        self.renewals: set[Ending] = set()
        self._line.add(self)

    def creation(self) -> WatchCreateRequest:
        return WatchCreateRequest(key=KEY, start_revision=NEVER)

    def on_response(self, response: WatchResponse) -> None:
        """Handle a response of the watch that tracks whether the cluster has a leader."""
        if response.created:  # even if it is refused for lack of a login
            self.has_leader = self.can_renew = True
        if response.canceled:
            self.lost(response.cancel_reason)

    def lost(self, reason: str) -> None:
        if reason == NO_LEADER.message:
            self.has_leader = False
            _end_all(self.streams)
            if self._upstream is None:
                self._checked(None, NO_LEADER.code, reason)
            else:
                caller = CallContext(deadline=self._loop.time() + _CHECK_SECONDS, has_leader=True)
                self._upstream.begin(HEALTH, b"", caller, self._checked)
        self._loop.call_later(RETRY_SECONDS, self._line.add, self)

    def _checked(self, message: bytes | None, code: int, text: str) -> None:
        self.can_renew = self.has_leader or message is not None
        if not self.can_renew:
            _end_all(self.renewals)


def _end_all(streams: set[Ending]) -> None:
    while streams:
        streams.pop().end(NO_LEADER.code, NO_LEADER.message)
