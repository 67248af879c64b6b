"""Each row of the table of a stranded member, and the manual's account of it."""

from __future__ import annotations

from itertools import product
from pathlib import Path

import pytest

from pyetcd._native import Meta
from pyetcd.member.client_requests.clients import Client, classify
from pyetcd.server.api.stranded import table
from pyetcd.server.api.stranded.returning import ReturningCalls
from pyetcd.server.api.stranded.table import Action, Call, Quorum, decide, may_ask_to_reconnect

MANUAL = Path(__file__).parents[3] / "docs/operations/failures.md"
# The client, the call, if it requires a leader, and the action if the quorum lives, is silent or refuses.
CASES = """
UNKNOWN    LOCAL            no   SERVE  SERVE   SERVE
UNKNOWN    READ             no   HOLD   HOLD    HOLD
UNKNOWN    WATCH            yes  HOLD   REFUSE  REFUSE
GO         READ             no   MOVE   MOVE    MOVE
GO         READ             yes  MOVE   REFUSE  REFUSE
GO         REQUEST          yes  MOVE   MOVE    MOVE
GO         STREAMED_READ    yes  HOLD   HOLD    HOLD
GO         RENEWALS         no   HOLD   HOLD    HOLD
GO         RENEWALS         yes  MOVE   REFUSE  REFUSE
GO         WATCH            no   MOVE   MOVE    MOVE
GO         WATCH            yes  MOVE   REFUSE  REFUSE
GO         TOKEN_WATCH      no   MOVE   HOLD    HOLD
GO         TOKEN_LOCK_WAIT  no   MOVE   MOVE    HOLD
GO         TOKEN_LOCK_WAIT  yes  MOVE   REFUSE  REFUSE
GO_STUB    WATCH            no   HOLD   HOLD    HOLD
GO_PROXY   WATCH            no   MOVE   MOVE    MOVE
GO_PROXY   TOKEN_LOCK_WAIT  no   MOVE   HOLD    HOLD
OURS       REQUEST          yes  MOVE   REFUSE  REFUSE
OURS       STREAMED_READ    no   HOLD   HOLD    HOLD
OURS       STREAMED_READ    yes  MOVE   REFUSE  REFUSE
OURS       RENEWALS         no   MOVE   MOVE    MOVE
JETCD      READ             no   MOVE   MOVE    MOVE
JETCD      REQUEST          no   HOLD   HOLD    HOLD
""".strip().splitlines()


def holds(case: str) -> bool:
    client, call, requires_leader, *actions = case.split()
    return [
        decide(Client[client], Call[call], requires_leader == "yes", each).name for each in Quorum
    ] == actions


@pytest.mark.parametrize("case", CASES)
def test_a_call_gets_its_action(case: str) -> None:
    assert holds(case)


@pytest.mark.parametrize("row", table.ROWS)
def test_each_row_decides_a_case(row: object, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table, "ROWS", [each for each in table.ROWS if each != row])
    assert not all(map(holds, CASES))


def test_nothing_moves_that_its_client_might_not_repeat() -> None:
    clients = Client.UNKNOWN, Client.RECONNECTING, Client.GO_STUB
    assert Action.MOVE not in {decide(*each) for each in product(clients, Call, (False, True), Quorum)}


def test_the_manual_shows_what_each_client_gets() -> None:
    rows = (
        MANUAL.read_text().partition("| is asked to reconnect |\n")[2].partition("\n\n")[0].splitlines()[1:]
    )
    for client, row in zip(~Client.GO_STUB, rows, strict=True):
        _, *cells, is_asked = row.strip("| ").split(" | ")
        calls = Call.READ, Call.REQUEST, Call.WATCH, Call.RENEWALS
        shown = [Action.MOVE if cell.startswith("move") else Action.HOLD for cell in cells]
        assert shown == [decide(client, call, True, Quorum.LIVES) for call in calls], row
        assert (is_asked == "yes") == may_ask_to_reconnect(client, Quorum.SILENT)
        assert not may_ask_to_reconnect(client, Quorum.REFUSES)


@pytest.mark.parametrize(
    ("agent", "has_version", "client"),
    [
        ("grpc-go/1.79.0", True, Client.GO),
        ("program/1 grpc-go/1.79.0", False, Client.GO_STUB),
        ("grpc-pyetcd/0.4.0", True, Client.OURS),
        ("grpc-java-netty/1.76.0", False, Client.JETCD),
        ("grpc-node-js/1.14.0", False, Client.RECONNECTING),
        ("grpc-python/1.76.0 grpc-c/51.0.0 (linux; chttp2)", False, Client.RECONNECTING),
        ("tonic/0.12.3", True, Client.UNKNOWN),
        ("", False, Client.UNKNOWN),
    ],
)
def test_a_client_is_known_by_its_headers(agent: str, has_version: bool, client: Client) -> None:
    headers = [("user-agent", agent)] + [("client-api-version", "3.7")] * has_version
    meta = Meta(peer="host:1", authority="member", headers=headers)
    assert classify(meta) is client
    assert classify(meta, call=-1) is Client.UNKNOWN


def test_a_call_is_let_in_although_a_proxy_opens_a_connection_for_each_attempt() -> None:
    returning, outcomes = ReturningCalls(timeout_seconds=7.0), []
    for attempt in range(11):
        meta, now = Meta(peer=f"proxy:{attempt}", authority="member", headers=[]), attempt / 10
        outcomes.append(
            returning.attempts_of("Put", b"", meta, now).admit(Client.OURS, now, round_seconds=0.5)
        )
    assert outcomes == [False] * 10 + [True]
