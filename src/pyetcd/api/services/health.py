"""The grpc.health.v1 service. The whole server is one service, named "". It is SERVING while the member
serves, except while it is stranded, and during a defragmentation if the feature gate StopGRPCServiceOnDefrag
is on."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd import logs
from pyetcd._native import Meta
from pyetcd.api.dispatch import Body, OpenStream, Outbox, Stream, Unary
from pyetcd.api.services.one_request import OneRequest
from pyetcd.proto.errors import NOT_FOUND, EtcdError
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.splice import field_bytes

SERVICE_UNKNOWN = HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN).SerializeToString()

_log = logs.get("api")


class _Watch(OneRequest[HealthCheckRequest]):
    """One Health/Watch stream: the status at once, and each change of it."""

    def __init__(self, health: Health, call: int) -> None:
        self._health = health
        self._call = call

    def parse(self, payload: bytes) -> HealthCheckRequest:
        return HealthCheckRequest.FromString(payload)

    def begin(self, request: HealthCheckRequest) -> None:
        self._health.watched(self._call, request.service)

    def on_cancel(self) -> None:
        self._health.forget(self._call)

    def on_writable(self) -> None: ...


class Health:
    """The health service."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._serving = True  # what is reported
        self._wanted = (True, "")  # the last arguments of `set_serving`
        self._stranded_reason = ""
        self._watching: set[int] = set()
        self.unary: Mapping[str, Unary] = {
            "/grpc.health.v1.Health/Check": self.check,
            "/grpc.health.v1.Health/List": self.list,
        }
        self.streams: Mapping[str, OpenStream] = {"/grpc.health.v1.Health/Watch": self.watch}

    def set_serving(self, serving: bool, reason: str = "") -> None:
        """Set the status that holds unless the member is stranded."""
        self._wanted = (serving, reason)
        self._report()

    def set_stranded(self, reason: str) -> None:
        """Report NOT_SERVING, until this is called with an empty reason."""
        self._stranded_reason = reason
        self._report()

    def _report(self) -> None:
        """Log the status, and notify watchers if it has changed."""
        serving, reason = (False, self._stranded_reason) if self._stranded_reason else self._wanted
        fields = {"service": "", "status": "SERVING" if serving else "NOT_SERVING"}
        if serving:
            _log.info("grpc service status changed", fields)
        else:
            _log.warn("grpc service status changed", {**fields, "reason": reason})
        if serving != self._serving:
            self._serving = serving
            self._outbox.server.send_many([(call, self._status()) for call in sorted(self._watching)])

    def check(self, call: int, payload: bytes, meta: Meta) -> Body:
        if HealthCheckRequest.FromString(payload).service:
            raise EtcdError(NOT_FOUND, "unknown service")
        return self._status()

    def list(self, call: int, payload: bytes, meta: Meta) -> Body:
        return field_bytes(1, field_bytes(1, b"") + field_bytes(2, self._status()))  # {"": its status}

    def watch(self, call: int, meta: Meta) -> Stream:
        return _Watch(self, call)

    def watched(self, call: int, service: str) -> None:
        """Send a service's status to a stream, and subscribe the stream to changes."""
        if service:
            self._outbox.server.send_many([(call, SERVICE_UNKNOWN)])
            return
        self._watching.add(call)
        self._outbox.server.send_many([(call, self._status())])

    def forget(self, call: int) -> None:
        """The stream is gone."""
        self._watching.discard(call)

    def _status(self) -> bytes:
        status = HealthCheckResponse.SERVING if self._serving else HealthCheckResponse.NOT_SERVING
        return HealthCheckResponse(status=status).SerializeToString()
