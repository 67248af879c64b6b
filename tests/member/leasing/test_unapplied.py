"""Which leases the committed entries grant or revoke, as a lagging leader sees it."""

from __future__ import annotations

import pytest

from pyetcd.member.leasing.unapplied import Unapplied, WholeLog
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Compacted, Entry
from pyetcd.store.lease.lease import MAX_TTL_SECONDS

MIN_TTL = 2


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

    def unapplied(self, has_alarm: bool = False) -> Unapplied:
        return Unapplied(self, self.entries_after, lambda: has_alarm, MIN_TTL)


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
    unapplied = log.unapplied()
    assert (unapplied.may_revoke(lease), unapplied.may_revoke(8)) == (True, False)


def test_a_revocation_is_pending_from_its_commit_until_it_is_applied() -> None:
    revoke = as_go(lease_revoke={"ID": 7})
    log = Log(b"", revoke, b"", revoke, b"")
    unapplied, pending = log.unapplied(), []
    for log.applied_index, log.committed_index in ((0, 1), (0, 2), (1, 2), (2, 3), (2, 5), (3, 5), (4, 5)):
        pending.append(unapplied.may_revoke(7))
    assert pending == [False, True, True, False, True, True, False]
    assert log.asked == [0, 1, 2, 3], "no entry is looked at twice"


def test_a_log_that_is_gone_may_revoke_any_lease() -> None:
    def gone(index: int) -> list[Entry]:
        raise Compacted

    assert Unapplied(Log(b""), gone, bool, MIN_TTL).may_revoke(7)


def grant(ttl: int, lease: int = 7) -> bytes:
    return as_ours(lease_grant={"ID": lease, "TTL": ttl})


@pytest.mark.parametrize(
    ("requests", "ttl"),
    [
        ([grant(5)], 5),
        ([grant(0)], MIN_TTL),
        ([grant(5), grant(9)], 5),
        ([grant(MAX_TTL_SECONDS + 1), grant(9)], 9),
        ([as_go(alarm={"action": "GET"}), grant(5)], 5),
        ([grant(5, lease=8)], 0),
        ([grant(5), as_go(lease_revoke={"ID": 7})], 0),
        ([as_go(alarm={"action": "ACTIVATE", "alarm": "NOSPACE"}), grant(5)], 0),
    ],
)
def test_a_lease_has_a_ttl_only_if_its_grant_cannot_fail(requests: list[bytes], ttl: int) -> None:
    assert Log(*requests).unapplied().granted_ttl(7) == ttl


def test_a_grant_counts_only_until_it_is_applied_and_never_under_an_alarm() -> None:
    log = Log(grant(5), grant(5, lease=0))
    unapplied = log.unapplied()
    assert (unapplied.granted_ttl(7), unapplied.granted_ttl(0)) == (5, 0)
    assert log.unapplied(has_alarm=True).granted_ttl(7) == 0
    log.applied_index = 1
    assert unapplied.granted_ttl(7) == 0


def test_a_reused_id_gets_the_ttl_of_the_grant_that_will_succeed() -> None:
    log = Log(grant(30), as_go(lease_revoke={"ID": 7}), grant(5), grant(60))
    unapplied, log.committed_index = log.unapplied(), 3
    assert unapplied.granted_ttl(7) == 0
    log.applied_index, log.committed_index = 2, 4
    assert unapplied.granted_ttl(7) == 5
    assert (unapplied.last_change(7), unapplied.last_change(8)) == (4, 0)


@pytest.mark.parametrize(
    ("requests", "is_replaced"),
    [
        ([as_go(lease_revoke={"ID": 7}), grant(5)], True),
        ([as_go(lease_revoke={"ID": 7}), grant(5, lease=8)], False),
        ([grant(5)], False),
    ],
)
def test_entries_that_are_not_committed_may_replace_a_lease_too(
    requests: list[bytes], is_replaced: bool
) -> None:
    log = Log(*requests)
    log.committed_index = 0
    logged = Unapplied(WholeLog(log, lambda: len(requests)), log.entries_after, bool, MIN_TTL)
    assert logged.may_replace(7) == is_replaced
    log.applied_index = 1
    assert not logged.may_replace(7)
