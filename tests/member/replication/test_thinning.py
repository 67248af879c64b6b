"""Which of raft's messages a member leaves out."""

from __future__ import annotations

import pytest

from pyetcd.member.replication.thinning import RecentAppends, Thinning
from pyetcd.raft import Entry, Message, MessageType

HEARTBEAT_RESPONSE = Message(MessageType.MsgHeartbeatResp, to=1, term=3)


def acknowledgement(index: int = 7, to: int = 1, term: int = 3, reject: bool = False) -> Message:
    return Message(MessageType.MsgAppResp, to=to, term=term, index=index, reject=reject)


def one_by_one(*messages: Message) -> list[Message]:
    thinning = Thinning()
    return [sent for message in messages for sent in thinning.needed([message])]


def test_an_acknowledgement_is_repeated_only_after_a_heartbeat() -> None:
    same = acknowledgement()
    assert one_by_one(same, same, same, HEARTBEAT_RESPONSE, same, same) == [same, HEARTBEAT_RESPONSE, same]


@pytest.mark.parametrize("change", [{"index": 8}, {"index": 6}, {"to": 2}, {"term": 4}, {"reject": True}])
def test_a_response_that_differs_is_sent_and_so_is_the_first_one_again(change: dict[str, int]) -> None:
    messages = [acknowledgement(), acknowledgement(**change), acknowledgement()]
    assert one_by_one(*messages) == messages


@pytest.mark.parametrize("response", [acknowledgement(reject=True), acknowledgement(index=0)])
def test_rejections_and_answers_to_a_deposed_leader_are_repeated(response: Message) -> None:
    assert one_by_one(response, response) == [response, response]


def test_a_later_message_supersedes_only_its_own_kind_to_the_same_member() -> None:
    def append(to: int, *data: bytes) -> Message:
        return Message(MessageType.MsgApp, to=to, entries=[Entry(1, 1, 0, each) for each in data])

    def heartbeat(to: int, commit: int) -> Message:
        return Message(MessageType.MsgHeartbeat, to=to, commit=commit)

    superseded = [append(1), heartbeat(1, 4), acknowledgement(5)]
    others = [append(2), heartbeat(2, 4), append(1, b"a"), HEARTBEAT_RESPONSE, HEARTBEAT_RESPONSE]
    last = [append(1, b"b"), heartbeat(1, 5), acknowledgement(6)]
    assert Thinning().needed([*superseded, *others, *last]) == [*others, *last]


def append_after(index: int, count: int, commit: int = 5, to: int = 2, term: int = 3) -> Message:
    entries = [Entry(term, index + 1 + offset, 0, b"data") for offset in range(count)]
    return Message(MessageType.MsgApp, to=to, term=term, index=index, entries=entries, commit=commit)


@pytest.mark.parametrize("repeat", [append_after(7, 2), append_after(7, 3, commit=6), append_after(9, 0)])
def test_an_append_is_repeated_only_after_a_while(repeat: Message) -> None:
    appends = RecentAppends()
    assert appends.admit(append_after(7, 2), 0.0)
    assert [appends.admit(repeat, now) for now in (0.01, 0.04, 0.06, 0.07)] == [False, False, True, False]


@pytest.mark.parametrize(
    "messages",
    [
        [append_after(7, 2), append_after(9, 1), append_after(7, 3)],
        [append_after(7, 2), append_after(9, 0, commit=9), append_after(9, 1, commit=9)],
        [append_after(7, 2), append_after(7, 2, to=3), append_after(7, 2, term=4)],
    ],
)
def test_an_append_with_news_goes_at_once(messages: list[Message]) -> None:
    appends = RecentAppends()
    assert all(appends.admit(message, 0.0) for message in messages)
