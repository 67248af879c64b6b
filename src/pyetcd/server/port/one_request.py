"""The base of server-streaming calls, where the client sends one request and then closes its side.

The response starts once both have happened. A client that sends no request, or several, gets grpc-go's error.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

from pyetcd.proto.errors import INTERNAL, EtcdError

NONE = "cardinality violation: received no request message from non-client-streaming RPC"
SEVERAL = "cardinality violation: received multiple request messages for non-client-streaming RPC"


class OneRequest[Request](ABC):
    """The client's half of such a stream."""

    _request: Request | None = None

    @abstractmethod
    def parse(self, payload: bytes) -> Request:
        """Parse the request, or raise DecodeError."""

    @abstractmethod
    def begin(self, request: Request) -> None:
        """Start responding, or raise to refuse the request. Called once."""

    def on_message(self, payload: bytes) -> None:
        request = self.parse(payload)
        if self._request is not None:
            raise EtcdError(INTERNAL, SEVERAL)
        self._request = request

    def on_half_close(self) -> None:
        if self._request is None:
            raise EtcdError(INTERNAL, NONE)
        self.begin(self._request)
