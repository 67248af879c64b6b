"""A login takes as long as the hashes that it compares, so these tests record the costs of those."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import AuthUserChangePasswordRequest
from pyetcd.store.auth import passwords
from tests.crash.crash_member import Crashable
from tests.support.server_calls import SECONDS, authenticate, locked

COST = 5


def record_costs(file: Path) -> None:
    """Runs in the member's process."""
    matches = passwords.matches

    def recording(password: bytes, stored: bytes) -> bool:
        with file.open("a") as costs:
            print(passwords.cost_of(stored), file=costs)
        return matches(password, stored)

    passwords.matches = recording


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Crashable]:
    member = Crashable(tmp_path, bcrypt_cost=COST, password_cache_ttl="1h")
    member.start(record_costs, tmp_path / "costs")
    yield member
    member.stop()


def login(etcd: Crashable, name: str, password: str) -> tuple[bool, list[int]]:
    """Return whether it succeeds, and the costs of the hashes that it has compared."""
    costs = etcd.directory / "costs"
    costs.write_text("")
    try:
        token = authenticate(etcd, name, password)
    except grpc.RpcError as error:
        if "invalid user ID or password" not in error.details():
            raise
        token = ""
    return bool(token), [int(cost) for cost in costs.read_text().split()]


@pytest.mark.parametrize("later_cost", [COST, 4])
def test_a_login_of_an_unknown_user_takes_as_long_as_that_of_a_known_one(
    etcd: Crashable, later_cost: int
) -> None:
    """New hashes are made at `later_cost`, which need not be the cost of root's."""
    locked(etcd, "root")
    etcd.stop()
    etcd.flags["bcrypt-cost"] = str(later_cost)
    etcd.start(record_costs, etcd.directory / "costs")
    assert login(etcd, "nobody", "wrong") == login(etcd, "root", "wrong") == (False, [COST])


def test_a_remembered_password_saves_the_comparison_until_users_change(etcd: Crashable) -> None:
    token = locked(etcd, "root", "a")["root"]
    assert login(etcd, "a", "p") == (True, [])
    assert login(etcd, "a", "q") == (False, [COST])
    change = AuthUserChangePasswordRequest(name="a", password="q")
    method = etcd.channel.unary_unary("/etcdserverpb.Auth/UserChangePassword")
    method(change.SerializeToString(), metadata=(("token", token),), timeout=SECONDS)
    assert login(etcd, "a", "p") == (False, [COST])
    assert login(etcd, "a", "q") == (True, [COST])
