"""`--experimental-serializable-ordering`: ensures that reads never go back in time.

Any member may answer a serializable read, and members can lag. A response that is older than an earlier one
is discarded. A Range is then retried at the next endpoint, a bounded number of times. A Txn fails instead.
"""

from __future__ import annotations

from pyetcd.proto.errors import UNKNOWN
from pyetcd.server.proxy.calls import CallContext, Done, Handle, Kv
from pyetcd.server.proxy.kv import RANGE, TXN, revision_of

ROUNDS = 5  # over all endpoints
NO_GREATER = "etcdclient: no cluster members have a revision higher than the previously received revision"


class _Ordered:
    """The handle of a call that may be retried."""

    def __init__(self) -> None:
        self.handle: Handle | None = None

    def cancel(self) -> None:
        if self.handle is not None:
            self.handle.cancel()


class OrderedKv:
    """The ordering layer in front of `kv`."""

    def __init__(self, kv: Kv, endpoints: int) -> None:
        self._kv = kv
        self._attempts = ROUNDS * endpoints + 1
        self._seen = 0

    def begin(self, path: str, payload: bytes, caller: CallContext, done: Done) -> Handle:
        if path not in (RANGE, TXN):
            return self._kv.begin(path, payload, caller, done)
        ordered = _Ordered()
        seen = self._seen
        attempts = 0

        def answered(message: bytes | None, code: int, text: str) -> None:
            nonlocal attempts
            if message is None:
                done(message, code, text)
                return
            revision = revision_of(message)
            attempts += 1
            if revision >= seen:
                self._seen = max(self._seen, revision)
                done(message, code, text)
            elif attempts >= self._attempts or path == TXN:
                done(None, UNKNOWN, NO_GREATER)
            else:
                ordered.handle = self._kv.begin(path, payload, caller, answered)

        ordered.handle = self._kv.begin(path, payload, caller, answered)
        return ordered
