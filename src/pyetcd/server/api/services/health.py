"""The grpc.health.v1 service. As in etcd, the whole server is one service, named "". It is SERVING while the
member serves, except during a defragmentation if the feature gate StopGRPCServiceOnDefrag is on.

The service LINEARIZABLE is also NOT_SERVING while the member is stranded. Only those who name it see it.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.proto.errors import NOT_FOUND, EtcdError
from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.retries import LINEARIZABLE
from pyetcd.proto.splice import field_bytes
from pyetcd.server.port.dispatch import Body, OpenStream, Outbox, Stream, Unary
from pyetcd.server.port.one_request import OneRequest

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
        self._serving = {"": True, LINEARIZABLE: True}  # by service
        self._stranded_reason = ""
        self._watching: dict[int, str] = {}  # the service of each call
        self.unary: Mapping[str, Unary] = {
            "/grpc.health.v1.Health/Check": self.check,
            "/grpc.health.v1.Health/List": self.list,
        }
        self.streams: Mapping[str, OpenStream] = {"/grpc.health.v1.Health/Watch": self.watch}

    def set_serving(self, serving: bool, reason: str = "") -> None:
        """Set the status of the whole server."""
        _log_status("", serving, reason)
        self._set("", serving)
        self._set(LINEARIZABLE, serving and not self._stranded_reason)

    def set_stranded(self, reason: str) -> None:
        """Report LINEARIZABLE as NOT_SERVING, until this is called with an empty reason."""
        if reason == self._stranded_reason:
            return
        self._stranded_reason = reason
        serving = self._serving[""] and not reason
        _log_status(LINEARIZABLE, serving, reason)
        self._set(LINEARIZABLE, serving)

    def _set(self, service: str, serving: bool) -> None:
        """Set a status, and notify its watchers if it has changed."""
        if serving != self._serving[service]:
            self._serving[service] = serving
            calls = sorted(call for call, watched in self._watching.items() if watched == service)
            self._outbox.server.send_many([(call, self._status(service)) for call in calls])

    def check(self, call: int, payload: bytes, meta: Meta) -> Body:
        service = HealthCheckRequest.FromString(payload).service
        if service not in self._serving:
            raise EtcdError(NOT_FOUND, "unknown service")
        return self._status(service)

    def list(self, call: int, payload: bytes, meta: Meta) -> Body:
        return field_bytes(1, field_bytes(1, b"") + field_bytes(2, self._status("")))  # {"": its status}

    def watch(self, call: int, meta: Meta) -> Stream:
        return _Watch(self, call)

    def watched(self, call: int, service: str) -> None:
        """Send a service's status to a stream, and subscribe the stream to changes."""
        if service not in self._serving:
            self._outbox.server.send_many([(call, SERVICE_UNKNOWN)])
            return
        self._watching[call] = service
        self._outbox.server.send_many([(call, self._status(service))])

    def forget(self, call: int) -> None:
        """The stream is gone."""
        self._watching.pop(call, None)

    def _status(self, service: str) -> bytes:
        status = HealthCheckResponse.SERVING if self._serving[service] else HealthCheckResponse.NOT_SERVING
        return HealthCheckResponse(status=status).SerializeToString()


def _log_status(service: str, serving: bool, reason: str) -> None:
    fields = {"service": service, "status": "SERVING" if serving else "NOT_SERVING"}
    if serving:
        _log.info("grpc service status changed", fields)
    else:
        _log.warn("grpc service status changed", {**fields, "reason": reason})
