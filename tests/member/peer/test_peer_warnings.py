"""As in etcd, the log tells a peer that does not answer from one whose answer cannot be parsed."""

from __future__ import annotations

import asyncio

import pytest

from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.wire import Unreachable
from pyetcd.store.cluster.members import Member
from tests.member.peer.fake_calls import URL, Answer, Wire
from tests.support.log_lines import warnings

PAGE = Answer(502, (), b"<html>Bad Gateway</html>")


@pytest.mark.parametrize(
    ("answer", "question", "message"),
    [
        (Unreachable("connection refused"), Calls.version_of, "failed to reach the peer URL"),
        (PAGE, Calls.version_of, "failed to unmarshal response"),
        (PAGE, Calls.downgrade_enabled_of, "failed to convert response"),
    ],
)
def test_a_failed_question_is_logged(
    answer, question, message: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(CallFailed):
        asyncio.run(question(Calls(Wire(lambda url, request: answer)), Member(10, (URL.text,)), 1.0))
    [fields] = warnings(capfd, message)
    assert set(fields) == {"address", "remote-member-id", "error"}
