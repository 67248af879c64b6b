"""The peer endpoints' responses that a single-member cluster never gives.

`tests/interop/test_same_peer_endpoints.py` compares the others with real etcd.
"""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.member.peer.defrag import DEFRAG_STATE, DefragState
from pyetcd.member.peer.endpoints import MEMBERS_BEHIND, NotPrimary, Response
from pyetcd.member.peer.lock_key_release import PLACE_RELEASE
from pyetcd.proto import errors
from pyetcd.proto.lease_pb2 import LeaseInternalRequest
from pyetcd.proto.rpc_pb2 import LeaseTimeToLiveRequest
from tests.member.peer.fake_calls import FakeMember, Request, unknown_error
from tests.support.peer.exchanges import ask

CLUSTER = ("X-Etcd-Cluster-Id", "c1")
TEXT = (("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff"))
ALL = ["/members", "/version", "/members/promote/1", "/members/hashkv", "/leases", "/leases/internal"]


def promotion(error: Exception | None) -> Response:
    member = FakeMember()
    member.error = error
    return ask(member, Request("POST", "/members/promote/7"))


def test_a_promotion_that_succeeds_lists_the_members() -> None:
    status, headers, body = promotion(None)
    assert (status, headers) == (200, (CLUSTER, ("Content-Type", "application/json")))
    assert body == b'[{"id":1,"peerURLs":["http://a:2380"],"name":"a","clientURLs":["http://a:2379"]}]\n'


@pytest.mark.parametrize(
    ("error", "status", "text"),
    [
        (errors.MEMBER_NOT_FOUND(), 404, b"membership: ID not found\n"),
        (errors.MEMBER_NOT_LEARNER(), 412, b"membership: can only promote a learner member\n"),
        (
            errors.LEARNER_NOT_READY(),
            412,
            b"etcdserver: can only promote a learner member which is in sync with leader\n",
        ),
    ],
)
def test_a_promotion_that_is_refused(error: Exception, status: int, text: bytes) -> None:
    assert promotion(error) == (status, (CLUSTER, *TEXT), text)


@pytest.mark.parametrize("error", [errors.TIMEOUT(), errors.UNHEALTHY(), unknown_error()])
def test_a_promotion_that_fails_otherwise(error: Exception) -> None:
    headers = (CLUSTER, ("Content-Type", "application/json"))
    assert promotion(error) == (500, headers, b'{"message":"Internal Server Error"}')


def test_no_member_has_an_id_with_digits_of_another_script() -> None:
    status, _, body = ask(FakeMember(), Request("POST", "/members/promote/%D9%A1"))
    assert (status, body) == (404, "member \u0661 not found in cluster\n".encode())


def test_a_member_that_does_not_lead_knows_nothing_of_leases() -> None:
    member = FakeMember()
    member.error = NotPrimary()
    life = LeaseInternalRequest(LeaseTimeToLiveRequest=LeaseTimeToLiveRequest(ID=1)).SerializeToString()
    assert ask(member, Request("POST", "/leases", body=b"\x08\x01")) == (
        400, TEXT, b"not a primary lessor\n",
    )  # fmt: skip
    assert ask(member, Request("POST", "/leases/internal", body=life)) == (
        500, TEXT, b"not a primary lessor\n",
    )  # fmt: skip


def test_a_member_that_is_behind_says_so() -> None:
    member = FakeMember()
    member.error = errors.TIMEOUT()
    text = b"waiting for node to catch up its applied index has timed out\n"
    assert ask(member, Request("POST", "/leases", body=b"\x08\x01")) == (408, TEXT, text)


def test_a_member_that_stops_says_so() -> None:
    member = FakeMember()
    member.catch_up = AsyncMock(side_effect=errors.STOPPED())
    assert ask(member, Request("GET", "/members"))[0] == 503
    member.error = errors.STOPPED()
    assert ask(member, Request("POST", "/leases", body=b"\x08\x01"))[0] == 400, "the follower tries again"


def test_a_lease_request_without_a_body_is_refused() -> None:
    assert ask(FakeMember(), Request("POST", "/leases/internal"))[0] == 400


def test_a_release_that_cannot_be_read_is_refused() -> None:
    request = Request("POST", PLACE_RELEASE, body=b"short")
    assert ask(FakeMember(), request) == (400, TEXT, b"error unmarshalling request\n")


@pytest.mark.parametrize("state", DefragState)
def test_a_member_tells_its_part_in_defragmenting(state: DefragState) -> None:
    member = FakeMember()
    member.defrag_state = lambda: state
    status, _, body = ask(member, Request("GET", DEFRAG_STATE))
    assert (status, body) == (200, state.value)


def test_a_downgrade_that_cannot_be_read() -> None:
    member = FakeMember()
    member.error = errors.TIMEOUT()
    text = b"failed linearized read: etcdserver: request timed out\n"
    assert ask(member, Request("GET", "/downgrade/enabled")) == (500, (CLUSTER, *TEXT), text)


@given(st.sampled_from(["GET", "POST"]), st.sampled_from(ALL) | st.text(), st.binary())
def test_no_request_makes_a_handler_raise(method: str, target: str, body: bytes) -> None:
    status, _, _ = ask(FakeMember(), Request(method, target, body=body))
    assert 200 <= status < 500


def test_a_member_that_has_not_applied_all_says_nothing_of_the_members() -> None:
    """One that starts again would not know yet who has served, and whoever lost its data would vote."""
    member = FakeMember()
    member.behind = True
    status, _, body = ask(member, Request("GET", "/members"))
    assert (status, body) == (503, f"{MEMBERS_BEHIND}\n".encode())
