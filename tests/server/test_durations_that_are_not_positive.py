"""A duration that switches something off neither stops a member nor keeps it busy."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.upkeep.chores import hash_checks
from tests.interop.servers import Etcd
from tests.native.wire_harness import ACK, PING, Raw, frame


@pytest.mark.parametrize("flag", ["min_time", "interval", "timeout"])
def test_a_negative_keepalive_does_not_stop_the_start(tmp_path, flag):
    with closing(Etcd(tmp_path, **{f"grpc_keepalive_{flag}": "-1s"})) as server:
        assert server.put(b"key", b"value") == 2


def test_without_a_timeout_no_client_is_pinged(tmp_path):
    with (
        closing(Etcd(tmp_path / "a", grpc_keepalive_interval="1ms", grpc_keepalive_timeout="0s")) as quiet,
        closing(Raw(quiet.port)) as client,
        closing(Etcd(tmp_path / "b", grpc_keepalive_interval="1s")) as pinging,
        closing(Raw(pinging.port)) as later_client,
    ):
        later_client.until(PING)
        client.send(frame(PING, 0, 0, bytes(8)))
        assert client.until(PING).flags == ACK


@pytest.mark.parametrize(("seconds", "compares"), [(1.0, True), (0.0, False)])
def test_hashes_are_compared_only_at_a_positive_interval(seconds, compares):
    config = ServerConfig(corrupt_check_time_seconds=seconds)
    checker = Mock()
    list(hash_checks(config, checker, checker))
    assert checker.check_for_ever.called == compares
