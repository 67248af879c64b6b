"""Commands without a deadline end when their only server is gone or silent, as those of real etcdctl do."""

from contextlib import closing

import pytest

from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.cli.etcdctl.held import Held, end, lines_of
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS


@pytest.fixture
def member(tmp_path):
    with Cluster(tmp_path, [OURS], bcrypt_cost=4) as cluster:
        yield cluster.members[0]


def test_the_release_of_a_lock_fails_if_the_server_answers_no_ping(member):
    with closing(Held(Etcdctl(f"127.0.0.1:{member.port}"))) as held:
        holder = held.open("lock", "l", "--ttl=300", "--keepalive-timeout=100ms")
        lines_of(holder, 2)
        member.freeze()
        why = b"code = Unavailable desc = keepalive ping failed to receive ACK within timeout"
        assert end(holder) == (1, b"Error: rpc error: " + why + b"\n")
