"""Encodes and decodes `msgappv2`, the stream format for appends. It omits fields that both sides know.

    0x00                                              a link heartbeat
    0x01 count (length entry)... commit               entries that follow the ones before, of the same term
    0x02 length message                               any other MsgApp, after which the next may be short

Counts, lengths and the commit index are 8 bytes, big-endian. Both sides keep the term and index after the
last entry; a MsgApp that continues there, in the same term, is sent in the short form.

The short form names neither sender nor receiver, so the same batch for several followers is the same bytes:
`Batches` makes them once.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.member.peer.frames import (
    LENGTH_BYTES,
    LIMIT_EXCEEDED,
    MESSAGE_BYTES_MAX,
    BadStream,
    Body,
    Chunks,
    encode_framed,
    joined,
    read_message,
)
from pyetcd.raft import Entry, InvalidMessage, Message, MessageType
from pyetcd.raft.codec import entry_head, read_entry

# A leader puts at most 1 MiB of entries in a message, or one entry; the smallest is 4 bytes long.
ENTRIES_MAX: Final = 1 << 20

_HEARTBEAT: Final = 0
_ENTRIES: Final = 1
_MESSAGE: Final = 2


class Batches:
    """Caches the last batch's short form, so that it is encoded once for all followers."""

    def __init__(self) -> None:
        self._entries: Sequence[Entry] = ()
        self._commit = -1
        self._body: Body = b""
        self._size = 0

    def encode(self, entries: Sequence[Entry], commit: int) -> tuple[Body, int]:
        """Entries are shared objects, so a batch is recognized by the identity of its first and last."""
        known = self._entries
        if not (
            commit == self._commit
            and len(entries) == len(known)
            and (not known or (entries[0] is known[0] and entries[-1] is known[-1]))
        ):
            parts = [b"\x01" + len(entries).to_bytes(LENGTH_BYTES, "big")]
            for entry in entries:
                parts += (entry.size.to_bytes(LENGTH_BYTES, "big") + entry_head(entry), entry.data)
            parts.append(commit.to_bytes(LENGTH_BYTES, "big"))
            self._size = 1 + 2 * LENGTH_BYTES + sum([LENGTH_BYTES + e.size for e in entries])
            self._body = joined(parts, self._size)
            self._entries, self._commit = entries, commit
        return self._body, self._size

    def forget(self) -> None:
        """Release the cached batch."""
        self._entries, self._commit, self._body = (), -1, b""


class MsgAppV2Encoder:
    """Encodes the messages of one stream. It accepts only MsgApp."""

    heartbeat: Final = b"\x00"

    def __init__(self, batches: Batches) -> None:
        self._batches = batches
        self._term = 0
        self._index = 0

    def encode(self, message: Message) -> tuple[Body, int]:
        """Return the encoded message and its size."""
        assert message.type == MessageType.MsgApp, message.type
        entries = message.entries
        if self._index == message.index and self._term == message.log_term == message.term:
            self._index += len(entries)
            return self._batches.encode(entries, message.commit)
        self._term = message.term
        self._index = entries[-1].index if entries else message.index
        parts, size = encode_framed(message)
        return joined([b"\x02", *parts], size + 1), size + 1


class MsgAppV2Decoder:
    """Decodes one stream from `remote` to `local`. `limit_bytes` bounds each batch and message."""

    def __init__(self, local: int, remote: int, *, limit_bytes: int = MESSAGE_BYTES_MAX) -> None:
        self._local = local
        self._remote = remote
        self._limit_bytes = limit_bytes
        self._pieces = Chunks()
        self._term = 0
        self._index = 0
        self._entries: list[Entry] = []  # of the batch that is being read
        self._left = -1  # the entries still missing from that batch, or -1 between batches
        self._bytes = 0

    def feed(self, chunk: bytes) -> list[Message]:
        """Return the messages that `chunk` completes, without link heartbeats. Raises BadStream."""
        found: list[Message] = []
        data = self._pieces.add(chunk)
        if data is None:
            return found
        position = 0
        while True:
            if self._left >= 0:
                position, need = self._read_batch(data, position, found)
            else:
                position, need = self._read_head(data, position, found)
            if need:
                self._pieces.keep(data, position, need)
                return found

    def _read_head(self, data: bytes, position: int, found: list[Message]) -> tuple[int, int]:
        """Return the next position, and the bytes needed from there (0 if decoding can continue now)."""
        end = len(data)
        while position < end and data[position] == _HEARTBEAT:
            position += 1
        if position == end:
            return position, 1
        kind = data[position]
        if kind not in (_ENTRIES, _MESSAGE):
            raise BadStream(f"failed to parse type {kind} in msgappv2 stream")
        start = position + 1 + LENGTH_BYTES
        if end < start:
            return position, 1 + LENGTH_BYTES
        number = int.from_bytes(data[position + 1 : start], "big")
        if kind == _ENTRIES:
            if number > ENTRIES_MAX:
                raise BadStream(LIMIT_EXCEEDED)
            self._entries, self._left, self._bytes = [], number, 0
            return start, 0
        if number > self._limit_bytes:
            raise BadStream(LIMIT_EXCEEDED)
        if end - start < number:
            return position, 1 + LENGTH_BYTES + number
        message = read_message(data[start : start + number])
        self._term = message.term
        self._index = message.entries[-1].index if message.entries else message.index
        found.append(message)
        return start + number, 0

    def _read_batch(self, data: bytes, position: int, found: list[Message]) -> tuple[int, int]:
        end, entries, left = len(data), self._entries, self._left
        try:
            while left:
                start = position + LENGTH_BYTES
                if start > end:
                    return position, LENGTH_BYTES
                size = int.from_bytes(data[position:start], "big")
                self._bytes += size
                if self._bytes > self._limit_bytes:
                    raise BadStream(LIMIT_EXCEEDED)
                if start + size > end:
                    self._bytes -= size  # it is counted once it is read
                    return position, LENGTH_BYTES + size
                position = start + size
                entries.append(read_entry(data, start, position))
                left -= 1
        except InvalidMessage as error:
            raise BadStream(str(error)) from None
        finally:
            self._left = left
        if end - position < LENGTH_BYTES:
            return position, LENGTH_BYTES
        commit = int.from_bytes(data[position : position + LENGTH_BYTES], "big")
        term, index = self._term, self._index
        self._index += len(entries)
        self._entries, self._left = [], -1
        found.append(
            Message(
                MessageType.MsgApp,
                to=self._local,
                from_=self._remote,
                term=term,
                log_term=term,
                index=index,
                entries=entries,
                commit=commit,
            )
        )
        return position + LENGTH_BYTES, 0
