"""Every entry and request is timed, and slow ones are logged."""

from __future__ import annotations

import json

import pytest

from pyetcd.base.metrics import HistogramVec, Registry
from pyetcd.member.telemetry.phases import Phases
from pyetcd.member.telemetry.request_text import proposal_text, request_text
from pyetcd.member.telemetry.request_times import GATHERED_MAX, RequestTimes
from pyetcd.member.telemetry.slow_requests import SlowRequests
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    AuthUserAddRequest,
    Compare,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.store.mvcc.answer import Answer
from tests.support.clock import Clock
from tests.support.metrics import exposed

PUT = InternalRaftRequest.PUT_FIELD_NUMBER
REQUEST = PutRequest(key=b"k", value=b"v")


def times_of(clock: Clock, warn_seconds: float) -> RequestTimes:
    return RequestTimes(clock, warn_seconds, SlowRequests(clock, Phases(clock)))


def entry(request: PutRequest, request_id: int) -> bytes:
    """As this member writes it: the header first."""
    header = RequestHeader(ID=request_id).SerializeToString()
    payload = request.SerializeToString()
    return b"\xa2\x06" + bytes([len(header)]) + header + b"\x22" + bytes([len(payload)]) + payload


def shown(family: HistogramVec) -> dict[str, float]:
    """Counts and sums of a family, by their labels."""
    registry = Registry()
    registry.add(family)
    lines = exposed(registry).decode().splitlines()
    numbers = dict(line.rsplit(" ", 1) for line in lines if "_bucket" not in line and line[0] != "#")
    return {name.partition("seconds_")[2]: float(value) for name, value in numbers.items()}


def told(captured: pytest.CaptureFixture[str], message: str) -> list[dict[str, object]]:
    lines = (json.loads(line) for line in captured.readouterr().err.splitlines())
    return [line for line in lines if line["msg"] == message]


def test_a_slow_entry_is_logged_with_its_request(capfd: pytest.CaptureFixture[str]) -> None:
    times = times_of(Clock(), 0.1)
    times.slow_apply(0.25, PUT, REQUEST, entry(REQUEST, 7), Answer(300, (b"abc",)), None, None)
    (line,) = told(capfd, "apply request took too long")
    assert (line["took"], line["expected-duration"], line["prefix"]) == ("250ms", "100ms", "")
    assert line["request"] == 'header:<ID:7> put:<key:"k" value_size:1>'
    assert line["response"] == "size:8", "three bytes of header, two of the revision, three more"
    assert times.slow == 1


@pytest.mark.parametrize("user", ["ann", "u" * 200])
@pytest.mark.parametrize("order", [1, -1], ids=["ours", "go's"])
def test_an_entry_is_logged_with_its_user(capfd: pytest.CaptureFixture[str], user: str, order: int) -> None:
    header = InternalRaftRequest(header=RequestHeader(ID=7, username=user, auth_revision=3))
    data = b"".join(part.SerializeToString() for part in (header, InternalRaftRequest(put=REQUEST))[::order])
    times_of(Clock(), 0.1).slow_apply(0.25, PUT, REQUEST, data, Answer(300, ()), None, None)
    (line,) = told(capfd, "apply request took too long")
    assert line["request"] == f'header:<ID:7 username:"{user}" auth_revision:3> put:<key:"k" value_size:1>'


def test_reads_are_counted_and_slow_ones_logged(capfd: pytest.CaptureFixture[str]) -> None:
    clock = Clock(100.0)
    times = times_of(clock, 0.5)
    clock.now = 102.0
    record = bytes.fromhex("0a016b10022002")
    answer = Answer(2, (b"\x12" + bytes([len(record)]), record, b"\x20\x01"))
    times.read(RangeRequest(key=b"k"), 100.0, 101.5, answer, None)
    times.read(RangeRequest(key=b"k", revision=9), 101.75, 101.75, None, ValueError("gone"))
    times.read(RangeRequest(key=b"k"), 100.0, 0.0, None, ValueError("no leader"))
    times.read(TxnRequest(), 100.0, 101.75, Answer(2, ()), None)
    times.ranged(0.25)
    times.fold()
    requests = shown(times.request_duration)
    assert requests['sum{success="true",type="Range"}'] == 2.25
    assert requests['sum{success="false",type="Range"}'] == 2.25
    assert requests['sum{success="true",type="ReadonlyTxn"}'] == 0.25, (
        "its waiting does not count, as in etcd"
    )
    ranges = shown(times.range_duration)
    assert ranges == {
        'sum{success="true"}': 0.75,
        'count{success="true"}': 2,
        'sum{success="false"}': 0.25,
        'count{success="false"}': 1,
    }, "what never began to read was no range"
    slow = told(capfd, "apply request took too long")
    assert [line["prefix"] for line in slow] == ["read-only range "] * 2
    assert slow[0]["response"] == "range_response_count:1 size:15"
    assert (slow[1]["response"], slow[1]["error"]) == ("", "no leader")


def test_buffered_durations_are_observed_when_the_buffer_is_full() -> None:
    times = times_of(Clock(), 1.0)
    for _ in range(GATHERED_MAX - 1):
        times.ranged(0.1)
    times.settle()
    assert sum(times.range_duration.cell("true").counts) == 0
    times.ranged(0.1)
    times.settle()
    assert sum(times.range_duration.cell("true").counts) == GATHERED_MAX


def test_requests_are_shown_without_values_and_secrets() -> None:
    put = RequestOp(request_put=PutRequest(key=b"p", value=b"secret", prev_kv=True))
    txn = TxnRequest(
        compare=[
            Compare(result=1, target=3, key=b"k", value=b"secret", range_end=b"l"),
            Compare(key=b"z", version=0),
        ],
        success=[put, RequestOp(request_txn=TxnRequest(failure=[put]))],
        failure=[RequestOp(request_range=RangeRequest(key=b"\x00\xff", sort_order=2, limit=3))],
    )
    assert request_text(txn) == (
        'compare:<result:GREATER target:VALUE key:"k" value_size:6 range_end:"l" key:"z" version:0> '
        'success:<request_put:<key:"p" value_size:6 prev_kv:true> '
        'request_txn:<compare:<> success:<> failure:<request_put:<key:"p" value_size:6 prev_kv:true>>>> '
        'failure:<request_range:{key:"\\x00\\xff" limit:3 sort_order:DESCEND}>'
    )
    user = AuthUserAddRequest(name="ann", password="secret", hashedPassword="hidden")
    assert proposal_text(1100, user, 3) == 'header:<ID:3> auth_user_add:<name:"ann">'
    grant = proposal_text(8, LeaseGrantRequest(TTL=5, ID=26), 3)
    assert grant == "header:<ID:3> lease_grant:<ttl:5-second id:000000000000001a>"
    assert proposal_text(9, LeaseRevokeRequest(ID=7), 3) == "header:<ID:3> lease_revoke:<id:0000000000000007>"
    alarm = AlarmRequest(action=1, memberID=9, alarm=1)
    assert proposal_text(10, alarm, 3) == "header:{ID:3} alarm:{action:ACTIVATE memberID:9 alarm:NOSPACE}"
