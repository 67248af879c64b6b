"""`snapshot save` refuses a member only if it lags, and another member of its cluster serves."""

from unittest.mock import Mock

import pytest

from pyetcd.cli.etcdctl.commands import snapshot_source, streams
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.exits import Exit
from pyetcd.net.dialing import Deadline
from pyetcd.proto.lite import Message

LATE = CallError(4, "context deadline exceeded")
NO_LOGIN = CallError(3, "etcdserver: user name is empty")
TOO_FAST = CallError(8, "etcdserver: too many requests of this connection (1 per second)")
BUSY = CallError(2, "etcdserver: too many requests")


def answer(kind="Range", cluster=7, **fields):
    header = Message("etcdserverpb.ResponseHeader", cluster_id=cluster, member_id=1)
    return Message(f"etcdserverpb.{kind}Response", header=header, **fields)


@pytest.fixture
def save(monkeypatch, capfd):
    """Takes the answers of the member and of the one other, and returns the warnings."""
    monkeypatch.setattr(streams, "RATE_PAUSE_SECONDS", 0)

    def client(answers):
        return Mock(settings=Mock(command_timeout=5, endpoints=["one"]), call=Mock(side_effect=answers))

    def bring_up_to_date(own, other):
        listed = answer(
            "MemberList", members=[Message("etcdserverpb.Member", ID=2, clientURLs=["http://two"])]
        )
        monkeypatch.setattr(snapshot_source, "Client", Mock(return_value=client(other)))
        snapshot_source.bring_up_to_date(client([listed, *own]), 60)
        return capfd.readouterr().err

    return bring_up_to_date


@pytest.mark.parametrize("other", [[answer()], [TOO_FAST, answer()], [NO_LOGIN, answer("AuthStatus")]])
def test_a_member_that_lags_is_refused_while_another_serves(save, other):
    with pytest.raises(Exit, match="take it from http://two"):
        save([LATE, LATE], other)


def test_the_member_is_asked_again_once_another_serves(save):
    assert not save([LATE, answer()], [answer()])


@pytest.mark.parametrize(
    "other", [[answer(cluster=8)], [NO_LOGIN, answer("AuthStatus", cluster=8)], [NO_LOGIN, NO_LOGIN], [LATE]]
)
def test_the_last_copy_is_saved_unless_the_other_proves_to_be_of_this_cluster(save, other):
    assert "no quorum confirms" in save([LATE, LATE], other)


def test_a_refused_read_does_not_show_that_the_member_lags(save):
    assert "no quorum confirms" in save([BUSY, BUSY], [answer()])


def test_a_limit_on_the_rate_only_delays_the_read_and_the_snapshot(save):
    assert not save([TOO_FAST, TOO_FAST, answer()], [answer()])
    client = Mock(stream=Mock(side_effect=[TOO_FAST, Mock(recv=Mock(side_effect=[b"data", None]))]))
    request = Message("etcdserverpb.SnapshotRequest")
    assert list(streams.messages(client, "path", request, Deadline())) == [b"data"]
