"""Commands without a deadline end when their server is gone or silent, as those of real etcdctl do."""

from contextlib import closing

import pytest

from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.cli.etcdctl.held import Held, end, lines_of
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS
from tests.support.real_time import ahead_of_timer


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


def test_a_holder_that_cannot_log_in_again_learns_that_its_lock_is_lost(member):
    ctl = Etcdctl(f"127.0.0.1:{member.port}")
    for command in ("user add root:pw", "user grant-role root root", "auth enable"):
        assert ctl(*command.split()).code == 0

    def hold():
        holder = held.open("lock", "l", "--ttl=2", "--user=root:pw")
        assert lines_of(holder, 2)[0].startswith(b"l/")
        return holder

    with closing(Held(ctl)) as held:
        holder = ahead_of_timer(2, hold)
        member.kill()
        assert holder.communicate(timeout=60)[1].endswith(b"Error: session expired\n")


def test_a_holder_that_is_cut_off_ends_its_program(member):
    def hold():
        holder = held.open("lock", "l", "--ttl=2", "--", "sh", "-c", "echo in; sleep 600")
        assert lines_of(holder, 1)[0].startswith(b"in")
        return holder

    with closing(Held(Etcdctl(f"127.0.0.1:{member.port}"))) as held:
        holder = ahead_of_timer(2, hold)
        member.freeze()
        assert b"Error: the lock was lost" in holder.communicate(timeout=60)[1]
        assert holder.returncode == 1
