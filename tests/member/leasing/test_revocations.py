"""Which leases the committed entries revoke, as a lagging leader sees it."""

from __future__ import annotations

import pytest

from pyetcd.member.leasing._revocations import Revocations
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Compacted, Entry


def as_go(username: str = "", **request: object) -> bytes:
    return InternalRaftRequest(header={"ID": 9, "username": username}, **request).SerializeToString()


def as_ours(username: str = "", **request: object) -> bytes:
    return as_go(username) + InternalRaftRequest(**request).SerializeToString()


class Log:
    def __init__(self, *requests: bytes) -> None:
        self.entries = [Entry(term=1, index=at, type=0, data=data) for at, data in enumerate(requests, 1)]
        self.applied_index, self.committed_index = 0, len(requests)
        self.asked: list[int] = []

    def entries_after(self, index: int) -> list[Entry]:
        self.asked.append(index)
        return self.entries[index:]


@pytest.mark.parametrize("encoded", [as_go, as_ours])
@pytest.mark.parametrize("username", ["", "u" * 300])
@pytest.mark.parametrize("lease", [7, -7, 0])
def test_only_a_revocation_of_that_lease_counts(encoded, username: str, lease: int) -> None:
    others = (
        b"",
        b"\xff",
        b"\xa2\x06\xff",
        encoded(username),
        encoded(username, put={"key": as_go(lease_revoke={"ID": 8}), "lease": 8}),
        encoded(username, lease_grant={"ID": 8, "TTL": 5}),
    )
    log = Log(*others, encoded(username, lease_revoke={"ID": lease}))
    revocations = Revocations(log, log.entries_after)
    assert (revocations.is_pending(lease), revocations.is_pending(8)) == (True, False)


def test_a_revocation_is_pending_from_its_commit_until_it_is_applied() -> None:
    revoke = as_go(lease_revoke={"ID": 7})
    log = Log(b"", revoke, b"", revoke, b"")
    revocations, pending = Revocations(log, log.entries_after), []
    for log.applied_index, log.committed_index in ((0, 1), (0, 2), (1, 2), (2, 3), (2, 5), (3, 5), (4, 5)):
        pending.append(revocations.is_pending(7))
    assert pending == [False, True, True, False, True, True, False]
    assert log.asked == [0, 1, 2, 3], "no entry is looked at twice"


def test_a_log_that_is_gone_may_revoke_any_lease() -> None:
    def gone(index: int) -> list[Entry]:
        raise Compacted

    assert Revocations(Log(b""), gone).is_pending(7)
