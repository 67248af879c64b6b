"""Records request durations in histograms, by kind, and warns about each slow request.

As in etcd, entries are timed while they are applied, requests from proposal to response, and ranges while
they are read (server/etcdserver/apply/uber_applier.go, v3_server.go). On the hot path a sample costs one list
append (0.04 us). Once per turn, `settle` folds the lists into the histograms if one has reached a thousand
samples.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

from google.protobuf.message import DecodeError

from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.base.metrics import Histogram, HistogramVec, exponential
from pyetcd.member.telemetry.phases import Spent
from pyetcd.member.telemetry.request_text import Shown, operation_name, proposal_text, request_text
from pyetcd.member.telemetry.slow_requests import SLOW_SECONDS, SlowRequests, phase_fields, response_revision
from pyetcd.proto import splice
from pyetcd.proto.plain_put import Request
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse, TxnRequest, TxnResponse
from pyetcd.proto.splice import BYTES, Malformed, varint
from pyetcd.store.mvcc.answer import Answer

AUTH_STATUS: Final = InternalRaftRequest.AUTH_STATUS_FIELD_NUMBER
GATHERED_MAX: Final = 1000
PARSED_BYTES_MAX: Final = 1 << 20  # the largest slow response that is parsed for its log line: 1 ms

_MILLISECOND_UP: Final = exponential(0.001, 2, 14)
_TENTH_UP: Final = exponential(0.0001, 2, 20)

_log = logs.get("member")

Append = Callable[[float], None]


class RequestTimes:
    """The histograms of one member and its count of slow requests.

    `ranged` records the seconds of a range that was served at once. A read that takes longer than
    `told_seconds` must be reported to `read` instead.
    """

    def __init__(self, clock: Callable[[], float], warn_seconds: float, slow_requests: SlowRequests) -> None:
        self.clock = clock
        self.warn_seconds = warn_seconds
        self.told_seconds = min(warn_seconds, SLOW_SECONDS)
        self.slow_requests = slow_requests
        self.slow = 0
        self.apply_duration = HistogramVec(
            "etcd_server_apply_duration_seconds",
            "Time to apply an entry, by kind of request.",
            _TENTH_UP,
            ("op", "success", "version"),
            hide_empty=True,
        )
        self.request_duration = HistogramVec(
            "etcd_server_request_duration_seconds",
            "Time from a request to its answer, by kind.",
            _MILLISECOND_UP,
            ("success", "type"),
            hide_empty=True,
        )
        self.range_duration = HistogramVec(
            "etcd_server_range_duration_seconds", "Time to read a range.", _TENTH_UP, ("success",)
        )
        self._ranges: list[float] = []
        self._waited: list[float] = []
        self._waited_ranges: list[float] = []
        self._gathered: list[list[float]] = [self._ranges, self._waited]
        self._applied: dict[tuple[int, bool], Histogram] = {}
        self._answered: dict[tuple[int, bool], Histogram] = {}
        self.ranged: Append = self._ranges.append

    def applied(self, kind: int, success: bool) -> Histogram:
        """Return the histogram of apply times for this kind of entry."""
        cell = self._applied.get((kind, success))
        if cell is None:
            name = operation_name(kind) if kind != AUTH_STATUS else "unknown"  # as in etcd
            cell = self.apply_duration.cell(name, _flag(success), "v3")
            self._applied[kind, success] = cell
            self._gathered.append(cell.later)
        return cell

    def answered(self, kind: int, success: bool) -> Histogram:
        """Return the histogram of times from proposal to result for this kind of request."""
        cell = self._answered.get((kind, success))
        if cell is None:
            cell = self.request_duration.cell(_flag(success), operation_name(kind))
            self._answered[kind, success] = cell
            self._gathered.append(cell.later)
        return cell

    def settle(self) -> None:
        """Fold the samples if a list has grown long. Call once per turn."""
        for later in self._gathered:
            if len(later) >= GATHERED_MAX:
                self.fold()
                return

    def fold(self) -> None:
        """Move all collected samples into the histograms."""
        if self._ranges:
            self.range_duration.cell("true").observe_many(self._ranges)
            self.request_duration.cell("true", "Range").observe_many(self._ranges)
            self._ranges.clear()
        if self._waited:
            self.range_duration.cell("true").observe_many(self._waited_ranges)
            self.request_duration.cell("true", "Range").observe_many(self._waited)
            self._waited_ranges.clear()
            self._waited.clear()
        self.apply_duration.fold()
        self.request_duration.fold()

    def waited(self, asked: float, begun: float, ended: float) -> None:
        """Record a range that had to wait, but then succeeded in one step and was not slow."""
        self._waited_ranges.append(ended - begun)
        self._waited.append(ended - asked)

    def read(
        self,
        request: RangeRequest | TxnRequest,
        asked: float,
        begun: float,
        answer: Answer | None,
        error: Exception | None,
        left_out_bytes: int = 0,
    ) -> None:
        """Record a read that failed, waited or was slow. It arrived at `asked`, and reading started at
        `begun`. As in etcd, a read-only transaction is timed from `begun`.
        """
        now = self.clock()
        success = _flag(error is None)
        if isinstance(request, RangeRequest):
            took, kind, prefix = now - asked, "Range", "read-only range "
            if begun:
                self.range_duration.cell(success).observe(now - begun)
        else:
            took, kind, prefix = now - (begun or now), "ReadonlyTxn", "read-only txn "
        self.request_duration.cell(success, kind).observe(took)
        if took > self.warn_seconds:
            text = Shown(lambda: request_text(request))
            self._warn(took, prefix, text, _read_answer_text(request, answer, left_out_bytes), error)
        if now - asked > SLOW_SECONDS:
            count = _count(answer) if isinstance(request, RangeRequest) and not left_out_bytes else None
            self.slow_requests.read(request, asked, begun, now, count, response_revision(answer))

    def slow_apply(
        self,
        took: float,
        kind: int,
        request: Request,
        data: bytes,
        answer: object,
        error: Exception | None,
        spent: Spent | None,
    ) -> None:
        """Warn about an entry that was slow to apply. `data` is its payload, `answer` its result if any."""
        size = f"size:{_size(answer)}" if isinstance(answer, Answer) else ""
        self._warn(took, "", shown_proposal(kind, request, data), size, error, spent)

    def _warn(
        self,
        took: float,
        prefix: str,
        request: Shown,
        response: str,
        error: Exception | None,
        spent: Spent | None = None,
    ) -> None:
        self.slow += 1
        fields: dict[str, Any] = {
            "took": duration(took),
            "expected-duration": duration(self.warn_seconds),
            "prefix": prefix,
            "request": request,
            "response": response,
        }
        if error is not None:
            fields["error"] = error
        fields.update(phase_fields(spent))
        _log.warn("apply request took too long", fields)


def shown_proposal(kind: int, request: Request, data: bytes) -> Shown:
    """The text of an entry for a log line."""
    return Shown(lambda: _entry_text(kind, request, data))


def _entry_text(kind: int, request: Request, data: bytes) -> str:
    header = RequestHeader()
    with suppress(Malformed, DecodeError):  # the line is written all the same
        for number, wire_type, start, end in splice.fields(data):  # a full parse would copy the values
            if number == InternalRaftRequest.HEADER_FIELD_NUMBER and wire_type == BYTES:
                header.MergeFromString(data[start:end])
    return proposal_text(kind, request, header.ID, header.username, header.auth_revision)


def _flag(value: bool) -> str:
    return "true" if value else "false"


def _size(answer: Answer) -> int:
    """Return the size of the response with a header that holds only the revision."""
    return sum(map(len, answer.body)) + 3 + len(varint(answer.revision))


def _read_answer_text(request: RangeRequest | TxnRequest, answer: Answer | None, left_out_bytes: int) -> str:
    if answer is None:
        return ""
    size = _size(answer) + left_out_bytes
    if left_out_bytes or size > PARSED_BYTES_MAX:
        return f"size:{size}"
    if isinstance(request, RangeRequest):
        count = len(_parsed(RangeResponse, answer.body).kvs)
        return f"range_response_count:{count} size:{size}"
    responses = _parsed(TxnResponse, answer.body).responses
    counts = " ".join(f"range_response_count:{len(each.response_range.kvs)}" for each in responses)
    return f"responses:<{counts}> size:{size}"


def _count(answer: Answer | None) -> int | None:
    """Return the number of keys in a range response, or None if it is too large to parse cheaply."""
    if answer is None or _size(answer) > PARSED_BYTES_MAX:
        return None
    return len(_parsed(RangeResponse, answer.body).kvs)


def _parsed(kind: type[Any], body: Sequence[bytes]) -> Any:
    return kind.FromString(b"".join(body))
