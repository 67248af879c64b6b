"""Every test that is skipped or fails, and why. Any other skip or failure fails the command."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Literal


@dataclass(frozen=True, slots=True)
class Known:
    """Tests that end with `status` for one reason.

    `tests` are globs for the full names of tests or subtests. The output must contain `sign`, so that the
    entry does not excuse another cause. A test that is known to hang gets a short time limit.
    """

    status: Literal["SKIP", "FAIL", "HANG"]
    reason: str
    sign: str
    tests: tuple[str, ...]

    def covers(self, test: str, status: str) -> bool:
        return status == self.status and any(fnmatchcase(test, glob) for glob in self.tests)


KNOWN = (
    Known(
        "FAIL",
        "etcd refuses --force-new-cluster if the database is ahead of the log. pyetcd starts on purpose,"
        " because that database may be the last copy (docs/compatibility.md).",
        "continuing from the database",
        ("e2e/TestForceNewCluster_BackendConsistentIndexAheadOfWAL",),
    ),
    Known(
        "HANG",
        "It waits for a founding member whose own connections all peers reject. pyetcd serves only after it"
        " has asked a peer whether its ID is new, because it may have lost its disk (docs/compatibility.md).",
        "waiting for another member to confirm that this one is new",
        ("e2e/TestEtcdPeerLocalAddr",),
    ),
    Known(
        "HANG",
        "They wait for a log line which says that --v2-deprecation is ignored. etcd drops v2 keys whatever"
        " that flag says, and pyetcd only if it allows so (docs/compatibility.md).",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8.",
        ("e2e/TestEtcdDeprecatedFlags", "e2e/TestV2DeprecationEnforceDefaultValue"),
    ),
    Known(
        "SKIP",
        "They need gofail's failpoints, which exist only in a special build of Go etcd.",
        "make gofail-enable",
        (
            "e2e/TestDefragNoSpace/*",
            "e2e/TestFailoverOnDefrag/*",
            "e2e/TestHTTP*Handler/overloaded_server_slow_apply",
            "e2e/TestHTTP*Handler/raft_loop_deadlock",
            "e2e/TestHTTP*Handler/slow_buffer_write_back_with_auth_enabled",
            "e2e/TestIssue20271",
            "e2e/TestLeaseRevokeDuringRenew",
            "e2e/TestLeaseRevoke_ClientSwitchToOtherMember/*",
            "e2e/TestLeaseRevoke_IgnoreOldLeader/*",
            "e2e/TestRecoverSnapshotBackend",
            "e2e/TestReproduce17780",
            "e2e/TestReproduce19406",
            "e2e/TestResumeCompactionOnTombstone",
            "e2e/TestSnapDBDirSyncErrorRecovery",
            "e2e/TestSnapDBReceiveCrashWindow",
        ),
    ),
    Known(
        "SKIP",
        "etcd has not written these tests yet. They skip themselves on every server.",
        "maintenance_auth_test.go",
        ("common/TestDowngradeWith*Auth", "common/TestMoveLeaderWith*Auth", "common/TestSnapshotWith*Auth"),
    ),
    Known(
        "SKIP",
        "They compare members, so they skip their cluster of one member on every server.",
        "single-member cluster",
        ("common/TestVerifyHashKVAfter*/NoTLS",),
    ),
    Known(
        "SKIP",
        "RangeStream has no sorting and no filters by revision, so these reads are skipped on every server.",
        "options not supported by RangeStream",
        ("common/TestKVGetStream/*/*",),
    ),
    Known(
        "SKIP",
        "These clusters have members of Go etcd 3.6, which lacks RangeStream.",
        "RangeStream is not supported by this cluster",
        ("common/TestKVGetStream/*LastVersion",),
    ),
    Known(
        "FAIL",
        "It uses no server. It fails in a process of its own, because it needs a global of an earlier test.",
        "RequestWatchProgress is disabled",
        ("cacher/TestWatchListIsSynchronisedWhenNoEventsFromStoreReceived",),
    ),
    Known(
        "SKIP",
        "Kubernetes defines no result of these watches for this layer, and skips them on every server.",
        "scenario not supported",
        ("etcd3/TestWatch/WatchResync/*",),
    ),
    Known(
        "SKIP",
        "The watch cache ignores a limit at version 0, so these lists are skipped on every server.",
        "store_tests.go",
        ("delegator/TestLists/*/List/test_List_with_limit_at_resource_version_0*",),
    ),
)
