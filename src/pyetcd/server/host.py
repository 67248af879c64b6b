"""The interface between a member and its host: a dedicated process, or a thread in another program.

`run` is the same for both. The host decides what stops the member and how readiness and failure are reported.
"""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from pyetcd.base.runtime.collector import COLLECTED_AFTER
from pyetcd.server.descriptors import raise_limit
from pyetcd.server.systemd import notify_ready, passed_sockets

if TYPE_CHECKING:
    from pyetcd.member.member import Member
    from pyetcd.member.peer.wire import PeerWire

End = Callable[[int], None]


class Host(Protocol):
    """The callbacks that `run` needs. It calls all of them in the loop's thread."""

    def descriptors(self) -> int:
        """Return the process's limit of open file descriptors."""

    def passed_sockets(self) -> list[socket.socket]:
        """Return the listening sockets inherited from a service manager."""

    def started(self, loop: asyncio.AbstractEventLoop, end: End) -> None:
        """Receive `end`, which stops the member gracefully with an exit code or a negated signal number."""

    def loaded(self) -> None:
        """Called when all long-lived objects exist, just before clients are served."""

    def ready(self) -> None:
        """Called once the member serves clients."""

    def failed(self, error: BaseException) -> None:
        """Receive the error that prevented the start or stopped the member. It is already logged."""


@runtime_checkable
class Controller(Protocol):
    """A host that also steers its member, as the test fixtures do."""

    def opened(self, member: Member, wire: PeerWire) -> None:
        """Receive the member before it contacts its peers."""


class OwnProcess:
    """The host for the `etcd` executable."""

    _has_loaded = False

    def descriptors(self) -> int:
        return raise_limit()

    def passed_sockets(self) -> list[socket.socket]:
        return passed_sockets(os.environ)

    def started(self, loop: asyncio.AbstractEventLoop, end: End) -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, end, -number)

    def loaded(self) -> None:
        if self._has_loaded:
            gc.collect()  # the member from before a healing, which would otherwise be frozen with its index
        self._has_loaded = True
        gc.freeze()  # later collections skip these objects; hardly any of them are garbage
        gc.set_threshold(COLLECTED_AFTER)

    def ready(self) -> None:
        notify_ready(os.environ)

    def failed(self, error: BaseException) -> None:
        pass  # the log line and the exit code already report it
