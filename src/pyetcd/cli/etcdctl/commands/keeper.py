"""Keeps a lease alive by renewing it every third of its TTL, reconnecting as needed.

The keeper gives up when no response has arrived for a whole TTL, or when the server no longer knows the
lease.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Event, Lock, Thread

from pyetcd._native import ClientStream, RpcError
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.etcdctl.session import Session
from pyetcd.net.dialing import Deadline
from pyetcd.proto import lite
from pyetcd.proto.lite import Message
from pyetcd.proto.retries import TURNED_AWAY

KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
GRANT = "/etcdserverpb.Lease/LeaseGrant"
FIRST_ANSWER_SECONDS = 5.0  # the TTL assumed before the first response, if there is no dial timeout
RETRY_SECONDS = 0.5  # from the start of one attempt to the next
SLICE_SECONDS = 0.1


def renewal(stream: ClientStream, lease: int, timeout: float | None) -> Message:
    """Renew the lease once on an open stream. Raises RpcError or TimeoutError."""
    stream.send(Message("etcdserverpb.LeaseKeepAliveRequest", ID=lease).encode())
    message = stream.recv(timeout)
    if message is None:
        raise TimeoutError
    return lite.decode("etcdserverpb.LeaseKeepAliveResponse", message)


class Keeper:
    """Renews `lease` until it is gone, and calls `told` after each successful renewal."""

    def __init__(self, session: Session, lease: int, told: Callable[[Message], None]) -> None:
        self._session = session
        self._lease = lease
        self._on_renewed = told
        dial = session.settings.dial_timeout
        self._alive = Deadline(dial + 1.0 if dial > 0 else FIRST_ANSWER_SECONDS)
        self._stopped = Event()
        self._stream: ClientStream | None = None

    def run(self) -> None:
        """Renew until the lease expires, is revoked or cannot be renewed, or until `stop` is called."""
        while not (self._alive.passed() or self._stopped.is_set()):
            retry = Deadline(RETRY_SECONDS)
            try:
                stream = self._stream = self._session.client.stream(
                    KEEP_ALIVE, Deadline(), opening=self._alive
                )
                try:
                    if not self._renew_on(stream):
                        return
                finally:
                    stream.cancel()
            except (RpcError, CallError, TimeoutError) as error:
                if not self._stopped.is_set():
                    self._session.client.next_endpoint()
                if isinstance(error, RpcError) and error.message == TURNED_AWAY:
                    continue  # the member has paused already
            self._pause(retry.left() or 0.0)

    def stop(self) -> None:
        """Make `run` return, from another thread. The lease remains until it expires."""
        self._stopped.set()
        if self._stream is not None:
            self._stream.cancel()

    def _renew_on(self, stream: ClientStream) -> bool:
        """Renew until the stream breaks. Return False once the lease is gone or `stop` was called."""
        while not self._stopped.is_set():
            sent_at = time.monotonic()  # the server restarts the TTL later, so we give up before it does
            answer = renewal(stream, self._lease, self._patience())
            ttl = answer.number("TTL")
            if ttl <= 0:
                return False
            self._on_renewed(answer)
            self._alive = Deadline(sent_at + ttl - time.monotonic())
            self._pause(ttl / 3)
        return False

    def _patience(self) -> float | None:
        """Return the timeout for one response. It leaves time to try the other endpoints, if any."""
        left = self._alive.left()
        if left is None or not self._session.client.has_others:
            return left
        return min(left, max(left / 2, RETRY_SECONDS))

    def _pause(self, seconds: float) -> None:
        left = self._alive.left()
        self._stopped.wait(seconds if left is None else min(seconds, left))


class HeldLease:
    """A newly granted lease that a background thread keeps alive."""

    def __init__(self, session: Session, ttl: int) -> None:
        """Grant the lease without a deadline, as etcd's sessions do. Raises CallError."""
        request = Message("etcdserverpb.LeaseGrantRequest", TTL=ttl)
        answer_type = "etcdserverpb.LeaseGrantResponse"
        answer = session.client.call(GRANT, request, answer_type, Deadline(), reads=False)
        self.id = answer.number("ID")
        self._keeping = Lock()  # not an Event, because a signal may cancel the wait (see `interrupts`)
        self._keeping.acquire()
        self._keeper = Keeper(session, self.id, lambda _: None)
        self._thread = Thread(target=self._keep, daemon=True)
        self._thread.start()

    def _keep(self) -> None:
        try:
            self._keeper.run()
        finally:
            self._keeping.release()

    def is_lost(self) -> bool:
        """Return whether the lease can no longer be kept alive."""
        return not self._keeping.locked()

    def wait_until_lost(self) -> None:
        """Wait until the lease can no longer be kept alive.

        The wait is sliced because Python runs a signal handler only when the main thread wakes. The kernel
        may deliver a signal to another thread when several arrive at once.
        """
        while not self._keeping.acquire(timeout=SLICE_SECONDS):
            pass
        self._keeping.release()

    def let_go(self) -> None:
        """Stop renewing. As in etcdctl, the lease is left to expire and is not revoked."""
        self._keeper.stop()
        self._thread.join(SLICE_SECONDS)  # a dial or a login cannot be canceled
