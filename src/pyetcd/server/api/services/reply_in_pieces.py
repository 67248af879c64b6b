"""Sends a large unary response piece by piece, no faster than the client reads.

A compaction waits for the records. While memory is plentiful, they are then sent ahead of the client.
Otherwise the response fails as compacted if its client has stopped reading. The answer to a write fails only
as timed out, because any other error would tell its client that nothing was applied.
"""

from __future__ import annotations

import asyncio
from typing import Final

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.base.runtime.call_ids import is_local
from pyetcd.member.flow.jobs import Job, JobHandle
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, UNAVAILABLE, EtcdError
from pyetcd.server.api.services.range_stream import BACKLOG_BYTES
from pyetcd.server.api.services.slow_readers import SlowReaders
from pyetcd.server.api.telemetry.request_stats import Abridged
from pyetcd.server.port.dispatch import MESSAGE_BYTES_MAX, Outbox
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.storage.bolt import DatabaseError

POLL_SECONDS = 0.25  # between two looks for a compaction
CALL_BYTES: Final = 4 << 10  # the fixed cost of a call
NOT_READ: Final = "etcdserver: the stream was ended because its client stopped reading"

_log = logs.get("api")


class ReplyInPieces:
    """One response: an answer with the lists that it has left out. To the outbox it is a stream."""

    def __init__(
        self,
        member: Member,
        outbox: Outbox,
        call: int,
        meta: Meta,
        answer: Answer,
        left_out: LeftOut,
        answers_write: bool = False,
    ) -> None:
        self._readers = SlowReaders(member, outbox)
        self._jobs = member.jobs
        self._outbox = outbox
        self._call = call
        self._meta = meta
        self._header = member.header(answer.revision)
        self._body = answer.body
        self._left_out = left_out
        self._answers_write = answers_write
        self._tail = left_out.tail(answer.body)
        self._size_bytes = 0
        self._owed_bytes = 0  # before the tail
        self._held_bytes = 0  # in the budget; its first job counts them instead, if they are many
        self._error: Exception | None = None  # the status that follows the filler
        self._pieces = left_out.pieces(answer.body)
        self._running: JobHandle | None = None
        self._timer: asyncio.TimerHandle | None = None

    def begin(self) -> None:
        size = len(self._header) + self._left_out.size_bytes + sum(map(len, self._body))
        if size > MESSAGE_BYTES_MAX:
            text = f"grpc: trying to send message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
            self._fail(EtcdError(RESOURCE_EXHAUSTED, text))
            return
        self._size_bytes = size
        self._owed_bytes = size - len(self._header) - sum(map(len, self._tail))
        self._outbox.reply_in_parts(self._call, size, self, self._answers_write)
        self._outbox.server.send_many([(self._call, self._header)])
        held = self._memory_bytes()
        if held <= CALL_BYTES:
            self._hold(held)
        # A job that keeps memory goes before those of its connection that have yet to build their lists.
        self._resume(queues=True, kept_bytes=held - self._held_bytes)
        self._check_reader(0)

    def _memory_bytes(self) -> int:
        return sum(map(len, self._body)) + sum(gap.held_bytes for gap in self._left_out.gaps)

    def _hold(self, size_bytes: int) -> None:
        budget = self._jobs.budget
        count = budget.hold if max(size_bytes, self._held_bytes) > CALL_BYTES else budget.keep
        count(self._meta, size_bytes - self._held_bytes)
        self._held_bytes = size_bytes

    def on_writable(self) -> None:
        self._resume(queues=False)

    def _resume(self, queues: bool, kept_bytes: int = 0) -> None:
        if self._running is None:
            job, meta = self._send(), self._meta
            self._running = self._jobs.start(
                job, self._paused, self._fail, meta=meta, kept_bytes=kept_bytes, queues=queues
            )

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
        if self._tail:
            server.send_many([(self._call, self._tail)])
        return True

    def _sends_ahead(self) -> bool:
        return self._left_out.delays_compaction and self._jobs.budget.has_plenty(self._meta)

    def _paused(self, is_complete: bool) -> None:
        self._running = None
        if is_complete and self._error is not None:
            self._fail(self._error)
        elif is_complete:
            self.on_cancel()
            self._outbox.finish_parts(self._call, Abridged([self._header, *self._body], self._size_bytes))
        elif not self._held_bytes:
            self._hold(self._memory_bytes())

    def _check_reader(self, delays: int) -> None:
        """Resume the reply if it may send ahead, or fail it if it holds memory or history for too long.

        `delays` counts the earlier checks that have found a compaction waiting.
        """
        is_delaying = self._left_out.delays_compaction
        readers = self._readers
        delays_now = delays + 1 if is_delaying else delays
        self._timer = asyncio.get_running_loop().call_later(POLL_SECONDS, self._check_reader, delays_now)
        if self._sends_ahead():
            self._resume(queues=False)
        elif is_delaying:
            may_wait = delays * POLL_SECONDS < readers.pin_seconds()
            if not may_wait or not readers.is_read(self._call):
                self._fail(errors.COMPACTED())
        elif self._crowds_others() and not readers.is_read(self._call):
            self._fail(EtcdError(UNAVAILABLE, NOT_READ))

    def _crowds_others(self) -> bool:
        """Whether it holds memory that is short, and of which the wire's last resort knows nothing."""
        budget = self._jobs.budget
        return self._held_bytes > LIGHT_BYTES and (budget.holds_much or budget.kept_bytes > budget.size_bytes)

    def _fail(self, error: Exception) -> None:
        """grpc-go ignores a status that follows half a message, so filler replaces the missing records."""
        self.on_cancel()
        if self._answers_write and isinstance(error, EtcdError | DatabaseError):
            if isinstance(error, DatabaseError):  # its status, CORRUPT, is that of a refused write
                _log.error("failed to answer an applied request", {"error": error})
                self._outbox.on_damage(error)
            error = errors.TIMEOUT()
        if self._owed_bytes and self._error is None and not is_local(self._call):
            self._error, self._pieces = error, self._left_out.pieces(self._body)
            self._resume(queues=False)
        else:
            self._outbox.fail(self._call, error)

    def on_cancel(self) -> None:
        self._hold(0)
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
