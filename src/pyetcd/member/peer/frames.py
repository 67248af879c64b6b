"""Frames raft messages on a stream: an 8-byte big-endian length, then a `raftpb.Message`.

Chunks may be split anywhere, and the decoder returns only complete messages. An excessive length raises
`BadStream` at once, and the stream is then unusable. Each byte is copied at most twice.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.raft import InvalidMessage, Message, MessageType
from pyetcd.raft.codec import decode_message, encode_message_parts

Body = bytes | Sequence[bytes]

LENGTH_BYTES: Final = 8
MESSAGE_BYTES_MAX: Final = 512 << 20  # as etcd
JOIN_BYTES_MAX: Final = 64 << 10  # up to here one copy is cheaper than handing over many parts
LIMIT_EXCEEDED: Final = "rafthttp: error limit exceeded"

# The stream's keepalive. It has neither `from` nor `to`, unlike every real raft message.
LINK_HEARTBEAT: Final = b"\x00\x00\x00\x00\x00\x00\x00\x02\x08\x08"


class BadStream(Exception):
    """The stream's data is malformed. The text says how."""


def joined(parts: list[bytes], size: int) -> Body:
    """Prepare parts for the wire, joining them if that is cheaper."""
    if len(parts) == 1:
        return parts[0]
    return b"".join(parts) if size <= JOIN_BYTES_MAX else parts


def encode_framed(message: Message) -> tuple[list[bytes], int]:
    """Return the parts of a length-prefixed message and their total size."""
    parts = encode_message_parts(message)
    size = 0
    for part in parts:
        size += len(part)
    parts[0] = size.to_bytes(LENGTH_BYTES, "big") + parts[0]
    return parts, LENGTH_BYTES + size


class Chunks:
    """Buffers the chunks of a stream until the decoder has enough bytes to continue."""

    __slots__ = ("_chunks", "_have", "_need")

    def __init__(self) -> None:
        self._chunks: list[bytes] = []
        self._have = 0
        self._need = 1

    def add(self, chunk: bytes) -> bytes | None:
        """Add a chunk. Return all buffered bytes, or None if there are still too few."""
        if not self._have and len(chunk) >= self._need:
            return chunk
        self._chunks.append(chunk)
        self._have += len(chunk)
        if self._have < self._need:
            return None
        chunks, self._chunks, self._have = self._chunks, [], 0
        return chunks[0] if len(chunks) == 1 else b"".join(chunks)

    def keep(self, data: bytes, position: int, need: int) -> None:
        """Buffer `data[position:]`. `add` returns None until `need` bytes are buffered."""
        self._need = need
        self._have = len(data) - position
        if self._have:
            self._chunks = [data[position:] if position else data]

    @property
    def empty(self) -> bool:
        return self._have == 0


class MessageDecoder:
    """Reads a stream of kind `message`."""

    def __init__(self, limit_bytes: int = MESSAGE_BYTES_MAX) -> None:
        self._pieces = Chunks()
        self._limit_bytes = limit_bytes

    def feed(self, chunk: bytes) -> list[Message]:
        """Return the messages that `chunk` completes, without link heartbeats. Raises BadStream."""
        data = self._pieces.add(chunk)
        found: list[Message] = []
        if data is None:
            return found
        position, end = 0, len(data)
        while end - position >= LENGTH_BYTES:
            stop = position + LENGTH_BYTES
            size = int.from_bytes(data[position:stop], "big")
            if size > self._limit_bytes:
                raise BadStream(LIMIT_EXCEEDED)
            if end - stop < size:
                self._pieces.keep(data, position, LENGTH_BYTES + size)
                return found
            position = stop + size
            message = read_message(data[stop:position])
            if message.from_ or message.to or message.type != MessageType.MsgHeartbeat:
                found.append(message)
        self._pieces.keep(data, position, LENGTH_BYTES)
        return found


def read_message(data: bytes) -> Message:
    """Raises BadStream."""
    try:
        return decode_message(data)
    except InvalidMessage as error:
        raise BadStream(str(error)) from None


class MessageEncoder:
    """Writes a stream of kind `message`."""

    heartbeat: Final = LINK_HEARTBEAT

    def encode(self, message: Message) -> tuple[Body, int]:
        """Return the encoded message and its size."""
        parts, size = encode_framed(message)
        return joined(parts, size), size
