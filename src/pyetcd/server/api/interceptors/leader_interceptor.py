"""Refuses RangeStream, Snapshot and health streams unless `admission` admits them.

etcd checks every stream in this way. Our other streams' services call `LeaderAdmission.admit` themselves.

A stream that requires a leader is ended after a long time without one. Snapshot streams are exempt, because
they already have all the data that they will send.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyetcd._native import Meta
from pyetcd.proto.errors import CANCELED_CODE, EtcdError
from pyetcd.server.api.admission import SNAPSHOT, LeaderAdmission, requires_leader
from pyetcd.server.port.dispatch import OpenStream, Outbox, Stream

HEALTH: Final = "/grpc.health.v1.Health/Watch"
GUARDED: Final = ("/etcdserverpb.KV/RangeStream", SNAPSHOT, HEALTH)  # the others call `admit` themselves
HEALTH_ENDS: Final = "Stream has ended."


class LeaderInterceptor:
    """Wraps stream openers in the leadership checks."""

    def __init__(self, admission: LeaderAdmission, outbox: Outbox) -> None:
        self._admission = admission
        self._outbox = outbox
        self._wanting: dict[int, Stream] = {}  # streams that require a leader; swept when one opens

    def guarded(self, streams: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        return {
            name: self._guarded(name, opener) if name in GUARDED else opener
            for name, opener in streams.items()
        }

    def _guarded(self, name: str, opener: OpenStream) -> OpenStream:
        def open_stream(call: int, meta: Meta) -> Stream:
            self._admission.check_stream(name, meta)
            stream = opener(call, meta)
            if name != SNAPSHOT and requires_leader(meta):
                self._sweep()
                self._wanting[call] = stream
                self._admission.keep(call, lambda error: self._end(name, call, error), meta)
            return stream

        return open_stream

    def _sweep(self) -> None:
        """Forget the streams that have ended."""
        for call, stream in list(self._wanting.items()):
            if self._outbox.streams.get(call) is not stream:
                del self._wanting[call]
                self._admission.forget(call)

    def _end(self, name: str, call: int, error: EtcdError) -> None:
        stream = self._wanting.pop(call)
        if self._outbox.streams.get(call) is not stream:
            return
        stream.on_cancel()
        if name == HEALTH:  # gRPC's own service knows nothing of leaders
            error = EtcdError(CANCELED_CODE, HEALTH_ENDS)
        self._outbox.fail(call, error)
