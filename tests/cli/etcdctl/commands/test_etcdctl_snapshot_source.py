"""A member is not blamed for a quorum that returns while `snapshot save` asks the others."""

from unittest.mock import Mock

import pytest

from pyetcd.cli.etcdctl.commands import snapshot_source
from pyetcd.cli.etcdctl.connection.balancer import CallError
from pyetcd.cli.exits import Exit
from pyetcd.proto.lite import Message

LATE, READ = CallError(4, "context deadline exceeded"), Message("etcdserverpb.RangeResponse")


def test_the_member_is_asked_again_once_another_serves(monkeypatch):
    def member(*reads):
        listed = Message("etcdserverpb.MemberListResponse")
        return Mock(
            settings=Mock(command_timeout=5, endpoints=["one"]), call=Mock(side_effect=[listed, *reads])
        )

    monkeypatch.setattr(snapshot_source, "_serving_url", lambda settings, listed: "http://two")
    assert not snapshot_source.bring_up_to_date(member(LATE, READ), 60).passed()
    with pytest.raises(Exit, match="take it from http://two"):
        snapshot_source.bring_up_to_date(member(LATE, LATE), 60)
