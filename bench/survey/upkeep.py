"""Cases of maintenance, membership, and the flags that make a member tell more."""

from __future__ import annotations

from contextlib import closing

from bench.survey.cases import GET, Cases, calls, fill, put, revision, streamed
from bench.survey.rpc import Rpc
from bench.survey.scenes import BIG, large, small, three
from bench.survey.side import CaseFailed, Side
from pyetcd.proto.health_pb2 import HealthCheckRequest
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    CompactionRequest,
    DefragmentRequest,
    HashKVRequest,
    HashRequest,
    MemberAddRequest,
    MemberAddResponse,
    MemberListRequest,
    MemberRemoveRequest,
    MoveLeaderRequest,
    SnapshotRequest,
    StatusRequest,
)
from tests.support.ports import free_port


def compactable(side: Side) -> None:
    """One member with 100,000 keys, whose history no other case needs."""
    side.serve()
    fill(side, b"/big/", BIG)


def verbose(side: Side) -> None:
    """One member that logs each request, and has a histogram for each method."""
    side.serve("--log-level=debug", "--metrics=extensive")
    fill(side, b"/k/", 1000)


def compaction(side: Side) -> float:
    fill(side, b"/big/", BIG // 5)
    request = CompactionRequest(revision=revision(side), physical=True)
    return side.timed(lambda: side.rpc.ask(request))


def changeable(side: Side) -> None:
    """Three members that accept a change of the membership right after their start."""
    side.serve("--election-timeout=3000", "--strict-reconfig-check=false", size=3)


def learners(side: Side) -> float:
    """Measure the addition and removal of a learner that never starts."""

    def work() -> None:
        for _ in range(side.scaled(10)):
            request = MemberAddRequest(peerURLs=[f"http://127.0.0.1:{free_port()}"], isLearner=True)
            added = MemberAddResponse.FromString(side.rpc.ask(request)).member
            side.rpc.ask(MemberRemoveRequest(ID=added.ID))

    return side.timed(work, side.scaled(10))


def handover(side: Side) -> float:
    leader = side.cluster.leader()
    status = next(member for member in side.cluster.members if member is not leader).status()
    if status is None:
        raise CaseFailed("a follower does not answer")
    with closing(Rpc(leader.endpoint)) as rpc:
        return side.timed(lambda: rpc.ask(MoveLeaderRequest(targetID=status.header.member_id)))


CASES: Cases = {
    small: {
        "status": calls(StatusRequest(), 300),
        "member-list": calls(MemberListRequest(), 300),
        "alarm-list": calls(AlarmRequest(), 200),
        "grpc-health": calls(HealthCheckRequest(), 500),
    },
    large: {
        "server-hash": calls(HashRequest(), 2),
        "server-hashkv": calls(HashKVRequest(), 2),
        "server-snapshot": streamed(SnapshotRequest()),
        "server-defragment": calls(DefragmentRequest(), 1),
    },
    three: {"follower-member-list": calls(MemberListRequest(linearizable=True), 300)},
    compactable: {"compact-100000": compaction},
    changeable: {"learner-add-remove": learners, "move-leader": handover},
    verbose: {"verbose-get": calls(GET, 500), "verbose-put": calls(put(b"/p"), 200)},
}
