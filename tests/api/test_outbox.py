"""When the outbox lets the wire's threads sleep, and that it always wakes them again."""

from __future__ import annotations

from unittest import mock

import pytest

from pyetcd._native import Server
from pyetcd.api.dispatch import Outbox


@pytest.fixture
def server() -> mock.Mock:
    return mock.Mock(Server, **{f"{name}_many.return_value": [] for name in ("send", "reply", "finish")})


def calls(server: mock.Mock) -> list[str]:
    return [name for name, _, _ in server.method_calls]


def test_all_that_a_turn_sends_wakes_the_wire_once(server: mock.Mock) -> None:
    loop = mock.Mock()
    outbox = Outbox(server, loop)
    outbox.begin_turn()
    outbox.server.send_many([(1, b"event")])
    outbox.finish(2, 0, "")
    outbox.reply(3, b"answer")
    outbox.call_soon(lambda: outbox.server.send_many([(2, b"renewal")]))
    outbox.flush()
    assert calls(server) == ["hold", "send_many", "send_many", "reply_many", "finish_many", "release"]
    loop.call_soon.assert_not_called()


def test_responses_alone_need_no_hold(server: mock.Mock) -> None:
    outbox = Outbox(server, mock.Mock())
    outbox.begin_turn()
    outbox.reply(3, b"answer")
    outbox.flush()
    assert calls(server) == ["reply_many"]


def test_outside_a_turn_nothing_is_held_and_a_callback_schedules_a_flush(server: mock.Mock) -> None:
    loop = mock.Mock()
    outbox = Outbox(server, loop)
    outbox.begin_turn()
    outbox.flush()
    outbox.call_soon(lambda: outbox.server.send_many([(2, b"renewal")]))
    [(flush,)] = [call.args for call in loop.call_soon.call_args_list]
    flush()
    assert calls(server) == ["send_many"]
