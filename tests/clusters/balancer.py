"""One address in front of members. Like a Kubernetes Service, it chooses only for new connections."""

from __future__ import annotations

from tests.support.relay import Connection, Relay

FRAME_HEADER_BYTES = 9
GOAWAY = 7


class Balancer(Relay):
    """Counts the connections, and the GOAWAY frames that members send on them."""

    def __init__(self, target_port: int) -> None:
        super().__init__()
        self.target_port = target_port
        self.port_after_goaway = 0  # if set, the first GOAWAY makes it the target
        self.connections = 0
        self.goaways = 0
        self._unread: dict[Connection, bytes] = {}
        self.address = f"127.0.0.1:{self.forward(self._choose)}"

    def _choose(self) -> int:
        self.connections += 1
        return self.target_port

    async def _passes(self, connection: Connection, chunk: bytes, *, is_request: bool) -> bool:
        if not is_request:
            unread = self._unread.get(connection, b"") + chunk
            while len(unread) >= (end := FRAME_HEADER_BYTES + int.from_bytes(unread[:3])):
                if unread[3] == GOAWAY:
                    self.goaways += 1
                    self.target_port = self.port_after_goaway or self.target_port
                unread = unread[end:]
            self._unread[connection] = unread
        return True
