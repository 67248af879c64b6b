"""Asks for HashKV, and computes it from the model.

The hash is a CRC-32C over the stored records up to a revision. Of those up to the compact revision, only the
ones count that are still their key's latest.
"""

from __future__ import annotations

import struct
from functools import partial

from pyetcd._native import crc32c
from pyetcd.proto import errors
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.rpc_pb2 import HashKVRequest, HashKVResponse
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.calls import Call, exchange, text
from tests.simulator.loads.modelled.drawing import Drawing
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.store import NO_END, Store
from tests.simulator.world.client import CallFailed

PATH = "/etcdserverpb.Maintenance/HashKV"


class Hashes:
    def __init__(self, judge: Judge, draw: Drawing) -> None:
        self._judge = judge
        self._draw = draw

    async def ask(self) -> None:
        judge, draw = self._judge, self._draw
        revision = draw.choice.choice((0, draw.revision(), draw.revision(), draw.rewritten_revision()))
        request = HashKVRequest(revision=revision)
        call, told = await exchange(judge.around, judge.any_machine(), PATH, request, HashKVResponse)
        before, after = call.before, call.look()
        if isinstance(told, CallFailed):
            is_compacted = told.message == errors.COMPACTED.message and 0 < revision < after.compact_revision
            is_future = told.message == errors.FUTURE_REVISION.message and revision > before.revision
            if not is_compacted and not is_future:
                raise Violation(f"{call} refused the hash of revision {revision}: {told}")
            return
        call.check_header(told.header)
        low, high = (revision, revision) if revision else (before.revision, after.revision)
        if not told.compact_revision <= told.hash_revision or not low <= told.hash_revision <= high:
            raise Violation(f"{call} was asked for the hash of revision {revision}: {text(told)}")
        if judge.store.first == 1:  # else the model lacks the older records
            judge.chronicle.once(told.hash_revision, partial(self._check, call, told))

    def _check(self, call: Call, told: HashKVResponse) -> None:
        store, revision = self._judge.store, told.hash_revision
        latest = {kv.key: kv for kv in store.range(NO_END, NO_END, revision)}
        # A request, but not a compaction, takes a key for dead that the revision deleted and wrote again.
        deleted = {event.kv.key for event in store.events.get(revision, ()) if event.type == Event.DELETE}
        alive = {key: kv for key, kv in latest.items() if key not in deleted}
        if not alive:
            return  # etcd itself has several values then
        for kept in (latest, alive):
            if told.hash == _hash(store, told.compact_revision, revision, kept):
                return
        raise Violation(f"{call} has a hash that the model has not: {text(told)}")


def _hash(store: Store, compacted: int, last: int, kept: dict[bytes, KeyValue]) -> int:
    crc = crc32c(b"key")
    for revision in range(2, last + 1):
        for place, event in enumerate(store.events[revision]):
            if revision > compacted or kept.get(event.kv.key) == event.kv:
                is_put = event.type == Event.PUT
                crc = crc32c(struct.pack(">QcQ", revision, b"_", place) + (b"" if is_put else b"t"), crc)
                crc = crc32c((event.kv if is_put else KeyValue(key=event.kv.key)).SerializeToString(), crc)
    return crc
