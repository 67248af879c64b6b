"""Serves `/debug/requests` and `/debug/events`, pages about recent gRPC calls. As in etcd, they exist only at
the debug log level.

Go's pages come from golang.org/x/net/trace. Ours list the last ten finished unary calls for each service and
duration bucket, but no calls in progress. They show keys, but never values, passwords, tokens or other
metadata. The events page is empty, because nothing here writes event logs.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple
from urllib.parse import parse_qs, quote_plus

from google.protobuf.message import DecodeError, Message

from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.base.logs.texts import abridged, printable
from pyetcd.member.telemetry.request_text import request_text
from pyetcd.proto.errors import CODE_NAMES, OK
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from pyetcd.server.port.dispatch import Body, Event
from pyetcd.server.port.http_reply import Reply, escaped

REQUESTS: Final = "/debug/requests"
EVENTS: Final = "/debug/events"
KEPT: Final = 10  # calls per service and bucket
TEXT_MAX: Final = 400  # characters of a request
PAYLOAD_MAX: Final = 1 << 16  # larger requests are not parsed

_SECONDS: Final = (0.0, 0.05, 0.1, 0.2, 0.5, 1.0, 10.0, 100.0)
_ERRORS: Final = len(_SECONDS)  # index of the bucket for failed calls
_HTML: Final = (("Content-Type", "text/html; charset=utf-8"),)

# Requests that are safe to show once their values are removed.
_SHOWN: Final[dict[str, type[Message]]] = {
    "/etcdserverpb.KV/Range": RangeRequest,
    "/etcdserverpb.KV/Put": PutRequest,
    "/etcdserverpb.KV/DeleteRange": DeleteRangeRequest,
    "/etcdserverpb.KV/Txn": TxnRequest,
    "/etcdserverpb.KV/Compact": CompactionRequest,
    "/etcdserverpb.Lease/LeaseGrant": LeaseGrantRequest,
    "/etcdserverpb.Lease/LeaseRevoke": LeaseRevokeRequest,
    "/etcdserverpb.Lease/LeaseTimeToLive": LeaseTimeToLiveRequest,
}


class _Ended(NamedTuple):
    began: str
    seconds: float
    path: str
    remote: str
    text: str
    status: str


class RecentRequests:
    """Records calls and renders the pages. `methods` is the wire's method list. `note` is an `Outbox.on_slow`
    hook, and needs the wire to report every call.
    """

    paths: Final = (REQUESTS, EVENTS)

    def __init__(self, methods: Sequence[str]) -> None:
        self._methods = methods
        self._families = {
            _family(path): [deque[_Ended](maxlen=KEPT) for _ in range(_ERRORS + 1)] for path in methods
        }

    def note(self, event: Event, body: Body | None, seconds: float, code: int, message: str) -> None:
        _, _, method, payload, meta = event
        path = self._methods[method]
        status = "OK" if code == OK else f"{CODE_NAMES[code] if code < len(CODE_NAMES) else code}: {message}"
        text = _text(path, payload) if isinstance(payload, bytes) else ""
        remote = meta.peer if meta is not None else ""
        ended = _Ended(logs.ago(seconds), seconds, path, remote, printable(text), printable(abridged(status)))
        buckets = self._families[_family(path)]
        for place, least in enumerate(_SECONDS):
            if seconds >= least:
                buckets[place].append(ended)
        if code != OK:
            buckets[_ERRORS].append(ended)

    def answer(self, path: str, query: str) -> Reply:
        """Render the page at `path`."""
        if path == EVENTS:
            return _page(EVENTS, "<p>No event logs are kept.</p>\n")
        given = parse_qs(query)
        family = given.get("fam", [""])[0]
        try:
            bucket = int(given.get("b", [""])[0])
        except ValueError:
            bucket = -1
        rows = "".join(self._row(name) for name in sorted(self._families))
        body = f"<table>\n{rows}</table>\n"
        if family in self._families and 0 <= bucket <= _ERRORS:
            body += self._listed(family, bucket)
        return _page(REQUESTS, body)

    def _row(self, family: str) -> str:
        cells = []
        for place, kept in enumerate(self._families[family]):
            label = escaped(_label(place))
            if kept:
                target = f"?fam={quote_plus(family)}&amp;b={place}"
                cells.append(f'<td><a href="{target}">[{label}]</a></td>')
            else:
                cells.append(f"<td>[{label}]</td>")
        return f"<tr><td>{escaped(family)}</td>{''.join(cells)}</tr>\n"

    def _listed(self, family: str, place: int) -> str:
        rows = "".join(
            "<tr>" + "".join(f"<td>{escaped(cell)}</td>" for cell in _cells(ended)) + "</tr>\n"
            for ended in reversed(self._families[family][place])
        )
        head = (
            "<tr><th>When</th><th>Elapsed</th><th>Call</th><th>From</th><th>Request</th><th>Status</th></tr>"
        )
        return f"<h2>{escaped(family)} {escaped(_label(place))}</h2>\n<table>\n{head}\n{rows}</table>\n"


def _cells(ended: _Ended) -> tuple[str, ...]:
    return ended.began, duration(ended.seconds), ended.path, ended.remote, ended.text, ended.status


def _family(path: str) -> str:
    """Return grpc-go's trace family: the service name without its package."""
    return "grpc.Recv." + path[1:].partition("/")[0].rpartition(".")[2]


def _label(place: int) -> str:
    return "errors" if place == _ERRORS else f"≥{_SECONDS[place]:g}s"


def _text(path: str, payload: bytes) -> str:
    kind = _SHOWN.get(path)
    if kind is None or len(payload) > PAYLOAD_MAX:
        return f"{len(payload)} bytes"
    try:
        text = request_text(kind.FromString(payload))
    except DecodeError:
        return f"{len(payload)} bytes of a malformed message"
    return text if len(text) <= TEXT_MAX else text[:TEXT_MAX] + "…"


def _page(title: str, body: str) -> Reply:
    page = f"<html>\n<head><title>{title}</title></head>\n<body>\n<h1>{title}</h1>\n{body}</body>\n</html>\n"
    return Reply(200, _HTML, page.encode())
