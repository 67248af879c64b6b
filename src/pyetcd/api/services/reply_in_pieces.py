"""Sends the response to a large Range piece by piece, no faster than the client reads.

A compaction waits for the records. While memory is plentiful, they are then sent ahead of the client.
Otherwise the response fails as compacted if its client has stopped reading.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

from pyetcd._native import Meta
from pyetcd.api.dispatch import MESSAGE_BYTES_MAX, Outbox
from pyetcd.api.services.range_stream import BACKLOG_BYTES
from pyetcd.api.services.slow_readers import SlowReaders
from pyetcd.api.telemetry.request_stats import Abridged
from pyetcd.containers.turns import LIGHT_BYTES
from pyetcd.member.jobs import Job, JobHandle, Jobs
from pyetcd.mvcc.listing import LeftOut
from pyetcd.proto import errors
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, EtcdError

POLL_SECONDS = 0.25  # between two looks for a compaction
URGENT_LOOKS = 120  # for which even a nearly full database waits
_FILLER: Final = bytes(LIGHT_BYTES)
_UNKNOWN_FIELD: Final = b"\x7a"  # field 15, length-delimited


class ReplyInPieces:
    """One response: `header`, the records that were left out, and `tail`. To the outbox it is a stream."""

    def __init__(
        self,
        jobs: Jobs,
        outbox: Outbox,
        call: int,
        meta: Meta,
        left_out: LeftOut,
        tail: Sequence[bytes],
        slow_readers: SlowReaders | None = None,
    ) -> None:
        self._slow_readers = slow_readers
        self._jobs = jobs
        self._outbox = outbox
        self._call = call
        self._meta = meta
        self._left_out = left_out
        self._tail = tail
        self._size_bytes = 0
        self._owed_bytes = left_out.size_bytes
        self._error: Exception | None = None  # the status that follows the filler
        self._pieces = left_out.pieces()
        self._running: JobHandle | None = None
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, header: bytes) -> None:
        size = len(header) + self._left_out.size_bytes + sum(map(len, self._tail))
        if size > MESSAGE_BYTES_MAX:
            text = f"grpc: trying to send message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
            self._fail(EtcdError(RESOURCE_EXHAUSTED, text))
            return
        self._size_bytes = size
        self._outbox.reply_in_parts(self._call, size, self)
        self._outbox.server.send_many([(self._call, header)])
        self._resume(queues=True)
        self._check_reader(0)

    def on_writable(self) -> None:
        self._resume(queues=False)

    def _resume(self, queues: bool) -> None:
        if self._running is None:
            job, meta = self._send(), self._meta
            self._running = self._jobs.start(job, self._paused, self._fail, meta=meta, queues=queues)

    def _send(self) -> Job[bool]:
        """Send until the response is complete (True) or the client is behind (False)."""
        server = self._outbox.server
        for piece in self._pieces:
            self._owed_bytes -= sum(map(len, piece))
            backlog = server.send_many([(self._call, piece)])[0] if piece else 0
            if backlog < 0 or not self._owed_bytes:  # below 0, the client has gone
                break
            if backlog > BACKLOG_BYTES and not self._sends_ahead():
                return False
            yield
        server.send_many([(self._call, self._tail)])
        return True

    def _sends_ahead(self) -> bool:
        is_urged = self._error is None and self._left_out.delays_compaction
        return is_urged and self._jobs.budget.has_plenty(self._meta)

    def _paused(self, is_complete: bool) -> None:
        self._running = None
        if is_complete and self._error is not None:
            self._fail(self._error)
        elif is_complete:
            self.on_cancel()
            self._outbox.finish_parts(self._call, Abridged(self._tail, self._size_bytes))

    def _check_reader(self, delays: int) -> None:
        """Resume the reply if it may send ahead, or fail it if it has delayed a compaction for too long.

        `delays` counts the earlier checks that have found a compaction waiting.
        """
        is_delaying = self._left_out.delays_compaction
        readers = self._slow_readers
        delays_now = delays + 1 if is_delaying else delays
        self._timer = asyncio.get_running_loop().call_later(POLL_SECONDS, self._check_reader, delays_now)
        if self._sends_ahead():
            self._resume(queues=False)
        elif is_delaying:
            may_wait = delays < URGENT_LOOKS or (readers is not None and readers.has_space())
            if not may_wait or (readers is not None and not readers.is_read(self._call)):
                self._fail(errors.COMPACTED())

    def _fail(self, error: Exception) -> None:
        """grpc-go ignores a status that follows half a message, so filler replaces the missing records."""
        self.on_cancel()
        if self._size_bytes and self._owed_bytes and self._error is None and self._call >= 0:
            self._error, self._pieces = error, _filler(self._owed_bytes)
            self._resume(queues=False)
        else:
            self._outbox.fail(self._call, error)

    def on_cancel(self) -> None:
        self._left_out.close()
        if self._running is not None:
            self._running.cancel()
            self._running = None
        if self._timer is not None:
            self._timer.cancel()

    def on_message(self, payload: bytes) -> None:
        raise AssertionError("a unary call has one request")

    def on_half_close(self) -> None:
        raise AssertionError("a unary call has ended its request")


def _filler(size: int) -> Iterator[list[bytes]]:
    """Yield a field of `size` bytes that clients skip. Any record is longer than its head of six bytes."""
    left = size - 6
    yield [_UNKNOWN_FIELD, bytes([*(left >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21)), left >> 28])]
    for at in range(0, left, len(_FILLER)):
        yield [_FILLER[: left - at]]
