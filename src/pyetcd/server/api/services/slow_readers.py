"""Decides what a stream may hold while its client is behind: memory, or history that is being compacted."""

from __future__ import annotations

import math
from typing import Final

from pyetcd._native import Meta
from pyetcd.member.member import Member
from pyetcd.server.port.dispatch import Outbox

PATIENCE_SECONDS = 10.0  # since its last progress; gRPC clients report that in steps of up to 4 MiB
QUOTA_SHARE: Final = 0.75  # a fuller database needs its compaction now
FULL_PIN_SECONDS = 30.0  # for which a compaction still waits for a read, in such a database
AWAITED_PIN_SECONDS = 1.0  # the same while applying waits for that compaction, and all clients with it


class SlowReaders:
    def __init__(self, member: Member, outbox: Outbox) -> None:
        self._member = member
        self._outbox = outbox

    def has_plenty(self, meta: Meta) -> bool:
        return self._member.responses.has_plenty(meta)

    def has_room(self, meta: Meta, size_bytes: int) -> bool:
        return self._member.responses.has_room(meta, size_bytes)

    def may_send_ahead(self, meta: Meta) -> bool:
        """For a compaction. Half of the memory stays free, because these clients may never read again."""
        responses = self._member.responses
        return responses.has_plenty(meta) and responses.has_room(meta, responses.read_ahead_bytes // 2)

    def is_read(self, call: int) -> bool:
        return self._outbox.server.stalled_seconds(call) < PATIENCE_SECONDS

    def has_space(self) -> bool:
        """Whether the database can afford to keep history for longer."""
        if self._member.store.is_compaction_awaited:
            return False
        quota = self._member.quota.limit_bytes
        return quota is None or self._member.backend.size_in_use_bytes < QUOTA_SHARE * quota

    def pin_seconds(self) -> float:
        """Return for how long a read may hold up a compaction. There is no bound while none does."""
        store = self._member.store
        if self.has_space() or not store.is_compaction_held:
            return math.inf
        return AWAITED_PIN_SECONDS if store.is_compaction_awaited else FULL_PIN_SECONDS
