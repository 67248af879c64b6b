"""`--enable-distributed-tracing`: spans of gRPC calls, sent to an OpenTelemetry collector (OTLP over gRPC).

The spans match those of etcd's interceptors. Each call has a server span, named after its method, whose
parent is the client's `traceparent`. An inner span covers the member's work (`span_attributes`). A unary
call's spans are created when it ends, from timings that the wire keeps anyway, so tracing costs nothing while
it is off. Requests that are not sampled are not parsed.

The OpenTelemetry packages come with the extra `tracing`. If tracing is on and they are missing, the member
refuses to start. They export from their own thread through a bounded queue, and drop spans that do not fit.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.config.checks import TracingUnavailable
from pyetcd.config.server_config import TracingConfig
from pyetcd.proto import errors
from pyetcd.server.api.stream_interceptor import StreamInterceptor
from pyetcd.server.api.telemetry.otel_tls import tls_of
from pyetcd.server.api.telemetry.otel_variables import translated_environment
from pyetcd.server.api.telemetry.span_attributes import Inner, inner_of_message, inner_of_unary
from pyetcd.server.port.dispatch import Body, Event, OpenStream, Stream

if TYPE_CHECKING:
    from opentelemetry.context import Context
    from opentelemetry.trace import Span

RATE_MAX: Final = 1_000_000
FLUSH_MILLISECONDS: Final = 2_000  # time allowed at shutdown for sending queued spans

# The statuses that are the server's fault, and so mark its span as an error.
_FAULTS: Final = frozenset(
    (
        errors.UNKNOWN,
        errors.DEADLINE_EXCEEDED_CODE,
        errors.UNIMPLEMENTED,
        errors.INTERNAL,
        errors.UNAVAILABLE,
        errors.DATA_LOSS,
    )
)
_EARLY_REFUSALS: Final = frozenset((errors.NO_LEADER.message, errors.NOT_SUPPORTED_FOR_LEARNER.message))
_STATUS_NAMES: Final = (
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
)

_HEADER_PARSER: Final = "opentelemetry.util.re"

_log = logs.get("embed")

Soon = Callable[[Callable[[], None]], object]
"""Schedules a callback on the loop, from any thread."""


class Tracing:
    """Creates and exports spans. `unix` returns seconds since 1970."""

    def __init__(self, config: TracingConfig, unix: Callable[[], float], soon: Soon) -> None:
        try:
            with translated_environment():
                self._set_up(config, unix, soon)
        except (ValueError, KeyError) as error:
            raise TracingUnavailable(
                f"OpenTelemetry refuses its settings ({error}): "
                "correct --distributed-tracing-address or the OTEL_* variables"
            ) from None

    def _set_up(self, config: TracingConfig, unix: Callable[[], float], soon: Soon) -> None:
        try:
            from grpc import ssl_channel_credentials  # type: ignore[import-untyped]
            from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
            from opentelemetry.sdk.resources import OTELResourceDetector, Resource
            from opentelemetry.sdk.trace import TracerProvider
            from opentelemetry.sdk.trace.export import BatchSpanProcessor
            from opentelemetry.sdk.trace.sampling import ALWAYS_OFF, ParentBased, TraceIdRatioBased
        except ImportError as error:
            raise TracingUnavailable(
                f"--enable-distributed-tracing needs packages that are not installed ({error}): "
                "pip install opentelemetry-sdk opentelemetry-exporter-otlp-proto-grpc"
            ) from None
        from opentelemetry.baggage.propagation import W3CBaggagePropagator
        from opentelemetry.propagators.composite import CompositePropagator
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        _tell_in_log(soon)
        self._unix = unix
        named: dict[str, str] = {"service.name": config.service_name}
        if config.instance_id:
            named["service.instance.id"] = config.instance_id
        rate = config.sampling_rate_per_million
        root = TraceIdRatioBased(rate / RATE_MAX) if rate else ALWAYS_OFF
        self._provider = TracerProvider(
            resource=OTELResourceDetector().detect().merge(Resource(named)),
            sampler=ParentBased(root),
            shutdown_on_exit=False,
        )
        tls = tls_of(os.environ)
        credentials = None if tls is None else ssl_channel_credentials(*tls)
        self._exporter = OTLPSpanExporter(config.address, insecure=tls is None, credentials=credentials)
        self._provider.add_span_processor(BatchSpanProcessor(self._exporter))
        self._tracer = self._provider.get_tracer("pyetcd")
        self._propagator = CompositePropagator((TraceContextTextMapPropagator(), W3CBaggagePropagator()))
        fields = {
            "address": config.address,
            "service-name": config.service_name,
            "service-instance-id": config.instance_id,
            "sampling-rate": rate,
        }
        _log.debug("distributed tracing enabled", fields)
        _log.info("distributed tracing setup enabled")

    def close(self) -> None:
        """Flush the queued spans, with a timeout, and shut down. Blocks."""
        self._provider.force_flush(FLUSH_MILLISECONDS)
        self._exporter.shutdown()
        self._provider.shutdown()

    def begin(self, path: str, meta: Meta | None, seconds_ago: float) -> Span:
        """Start the span of a call that began `seconds_ago`."""
        from opentelemetry.trace import SpanKind

        context: Context = self._propagator.extract(dict(meta.headers) if meta is not None else {})
        name = path[1:]
        attributes = {"rpc.method": name, "rpc.system.name": "grpc"}
        begun = self._nanoseconds() - round(seconds_ago * 1e9)
        return self._tracer.start_span(name, context, SpanKind.SERVER, attributes, start_time=begun)

    def end(self, span: Span, code: int, message: str) -> None:
        """End a call's span with this gRPC status."""
        from opentelemetry.trace import Status, StatusCode

        name = _STATUS_NAMES[code] if 0 <= code < len(_STATUS_NAMES) else f"CODE({code})"
        span.set_attribute("rpc.response.status_code", name)
        if code in _FAULTS:
            span.set_status(Status(StatusCode.ERROR, message))
        span.end(self._nanoseconds())

    def within(self, span: Span, inner: Inner, seconds_ago: float) -> None:
        """Record an inner span that ends now."""
        from opentelemetry.trace import set_span_in_context

        name, attributes = inner
        ended = self._nanoseconds()
        context = set_span_in_context(span)
        begun = ended - round(seconds_ago * 1e9)
        self._tracer.start_span(name, context, attributes=attributes, start_time=begun).end(ended)

    def _nanoseconds(self) -> int:
        return round(self._unix() * 1e9)


class UnaryCalls:
    """Traces unary calls. `methods` is the wire's method list. `note` is an `Outbox.on_slow` hook."""

    def __init__(self, tracing: Tracing, methods: Sequence[str]) -> None:
        self._tracing = tracing
        self._methods = methods

    def note(self, event: Event, body: Body | None, seconds: float, code: int, message: str) -> None:
        _, _, method, payload, meta = event
        path = self._methods[method]
        span = self._tracing.begin(path, meta, seconds)
        if span.is_recording() and isinstance(payload, bytes) and not _was_refused_early(code, message):
            inner = inner_of_unary(path, payload)
            if inner is not None:
                self._tracing.within(span, inner, seconds)
        self._tracing.end(span, code, message)


def _was_refused_early(code: int, message: str) -> bool:
    """Whether a call was refused before it reached the member."""
    if code == errors.INVALID_ARGUMENT:
        return message != errors.REQUEST_TOO_LARGE.message
    return message in _EARLY_REFUSALS


class StreamCalls:
    """Traces streams from opening to end. `ended` is an `Outbox.on_stream_end` hook.

    `clock`: monotonic seconds.
    """

    def __init__(self, tracing: Tracing, clock: Callable[[], float]) -> None:
        self._tracing = tracing
        self._clock = clock
        self._open: dict[int, _Traced] = {}

    def traced(self, streams: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Wrap streams so that each gets a span."""
        return {path: self._opener(path, opener) for path, opener in streams.items()}

    def _opener(self, path: str, opener: OpenStream) -> OpenStream:
        def opened(call: int, meta: Meta) -> Stream:
            span = self._tracing.begin(path, meta, 0.0)
            if not span.is_recording():
                return opener(call, meta)
            try:
                stream = opener(call, meta)
            except errors.EtcdError as error:
                self._tracing.end(span, error.code, error.message)
                raise
            traced = _Traced(path, span, stream, self, self._clock())
            self._open[call] = traced
            return traced

        return opened

    def ended(self, call: int, code: int, message: str) -> None:
        """End the span of a stream that either side has ended."""
        traced = self._open.pop(call, None)
        if traced is None:
            return
        if traced.inner is not None:
            self._tracing.within(traced.span, traced.inner, self._clock() - traced.begun)
        self._tracing.end(traced.span, code, message)

    def said(self, traced: _Traced, inner: Inner, seconds: float) -> None:
        self._tracing.within(traced.span, inner, seconds)

    def now(self) -> float:
        return self._clock()


class _Traced(StreamInterceptor):
    """A stream with a span. `inner` is an inner span that lasts as long as the stream."""

    __slots__ = ("_all", "_path", "begun", "inner", "span")

    def __init__(self, path: str, span: Span, stream: Stream, all_streams: StreamCalls, begun: float) -> None:
        super().__init__(stream)
        self._path = path
        self._all = all_streams
        self.span = span
        self.begun = begun
        self.inner: Inner | None = None

    def on_message(self, payload: bytes) -> None:
        inner, is_whole = inner_of_message(self._path, payload)
        if inner is None or is_whole:
            self.inner = inner
            self.stream.on_message(payload)
            return
        begun = self._all.now()
        self.stream.on_message(payload)
        self._all.said(self, inner, self._all.now() - begun)


class _InLog(logging.Handler):
    """Forwards OpenTelemetry's log records, from any thread, to our log."""

    def __init__(self, soon: Soon) -> None:
        super().__init__(logging.WARNING)
        self._soon = soon

    def emit(self, record: logging.LogRecord) -> None:
        # Its warning about a malformed header would quote the header, which usually holds a credential.
        text = str(record.msg).replace("%s", "***") if record.name == _HEADER_PARSER else record.getMessage()
        try:
            self._soon(lambda: _log.warn("distributed tracing", {"error": text}))
        except RuntimeError:
            pass  # the loop is closed


def _tell_in_log(soon: Soon) -> None:
    logger = logging.getLogger("opentelemetry")
    logger.handlers = [_InLog(soon)]
    logger.propagate = False
