"""The Lock service. The first caller in the queue holds the lock until its key is deleted or its lease ends.

Lock returns that key. The revision in the response header and the key's create revision both grow with each
new holder, so either can serve as a fencing token.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd._native import Meta
from pyetcd.proto import strict
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest
from pyetcd.server.api.local_client import LocalClient
from pyetcd.server.api.locks import lock_queue
from pyetcd.server.api.locks.lock_keys import LockKeys
from pyetcd.server.port.dispatch import AsyncUnary, Body

SESSION_EXPIRED = "mutex: session is expired"


class Lock:
    """v3lockpb.Lock."""

    def __init__(self, client: LocalClient, lock_keys: LockKeys) -> None:
        self._client = client
        self._lock_keys = lock_keys
        self.coroutines: Mapping[str, AsyncUnary] = {
            "/v3lockpb.Lock/Lock": self.lock,
            "/v3lockpb.Lock/Unlock": self.unlock,
        }

    async def lock(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(LockRequest, payload)
        client = self._client.on_behalf_of(meta)
        try:
            lease = await lock_queue.session(client, request.lease)
            turn = await self._lock_keys.turn(client, request.name, lease)
        except EtcdError as error:
            raise lock_queue.as_told(error) from None
        if turn.came is None:
            raise EtcdError(UNKNOWN, SESSION_EXPIRED)
        return [client.header(turn.came), LockResponse(key=turn.key).SerializeToString()]

    async def unlock(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(UnlockRequest, payload)
        try:
            revision = await self._client.on_behalf_of(meta).delete(request.key)
        except EtcdError as error:
            raise lock_queue.as_told(error) from None
        return self._client.header(revision)
