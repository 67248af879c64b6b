"""Cases in which an acknowledged write must survive."""

from __future__ import annotations

import shutil
from pathlib import Path

from pyetcd.proto.raft_pb2 import Entry, EntryConfChange
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from pyetcd.proto.wal_pb2 import Record
from tests.clusters.cluster import Cluster
from tests.clusters.members import READY, READY_SECONDS, Member
from tests.comparison.cases.verdict import Outcome, right_if
from tests.support.clusters.restarts import FORCE, PATIENT, discard_puts, leave_long_tail, put_until_marker

ENTRY_RECORD, STATE_RECORD = 2, 3
ELECTION_SECONDS = 20  # five of the longest election timeouts


def overwritten_entries(directory: Path, kind: str) -> Outcome:
    """A former leader, whose last entries were overwritten, restarts beside a member that lacks a write."""
    with Cluster(directory, [kind] * 3, **PATIENT) as cluster:
        former = leave_long_tail(cluster, puts=120)
        witness, behind = cluster.others(former)
        cluster.begin_restart(witness)
        cluster.restart(behind)
        witness.wait_ready()
        cluster.restart(former)
        behind.kill()
        cluster.term()
        for _ in range(6):  # with fewer, two Go members would serve nothing instead of lacking the key
            former.client.put(b"key", b"acknowledged")
        put_until_marker(former)
        witness.kill()
        former.stop()
        cluster.begin_restart(former)
        cluster.restart(behind)
        return _is_acknowledged(cluster, behind)


def discarded_puts(directory: Path, kind: str) -> Outcome:
    """A forced start discards puts that never committed. The member takes a newer value, and restarts."""
    with Cluster(directory, [kind] * 3, **PATIENT) as cluster:
        survivor = discard_puts(cluster)
        cluster.restart(survivor)
        return _is_acknowledged(cluster, survivor)


def torn_write(directory: Path, kind: str) -> Outcome:
    """A member loses power while it logs the growth from three to five. Then only one other member runs."""
    with Cluster(directory, [kind] * 3, strict_reconfig_check=False, election_timeout=2000) as cluster:
        torn, other = cluster.others(cluster.leader())
        torn.stop()
        earlier = shutil.copytree(torn.data, directory / "earlier")
        cluster.add(kind)
        fifth = cluster.announce(kind)
        cluster.retried(other.client.members)  # now it has applied both changes
        other.kill()
        cluster.join(fifth)
        cluster.restart(torn)
        torn.kill()
        [segment] = torn.data.glob("member/wal/*.wal")
        (earlier / "member/wal" / segment.name).write_bytes(_tear(segment.read_bytes(), changes=5))
        shutil.rmtree(torn.data)
        earlier.rename(torn.data)
        cluster.retried(lambda: cluster.leader().client.put(b"key", b"acknowledged"))
        for member in cluster.others(torn, other):
            member.kill()
        for member in torn, other:
            cluster.begin_restart(member)
        assert all(member.output.wait("newRaft", READY_SECONDS) for member in (torn, other)), "no start"
        has_won = torn.output.wait("became leader", ELECTION_SECONDS)
        assert has_won or (torn.running and other.running), "a member has ended"
        return right_if(not has_won, f"two of five members elect {'a leader' if has_won else 'nobody'}")


def forgotten_force(directory: Path, kind: str) -> Outcome:
    """A cluster is rebuilt from one member, which later restarts with `--force-new-cluster` still set."""
    with Cluster(directory, [kind], strict_reconfig_check=False) as cluster:
        [forced] = cluster.members
        forced.stop()
        forced.flags[FORCE] = "true"
        cluster.restart(forced)
        for _ in range(2):
            cluster.promote(cluster.add(kind, learner=True))
        forced.stop()
        cluster.retried(lambda: cluster.leader().client.put(b"key", b"acknowledged"))
        cluster.begin_restart(forced)
        serves = forced.output.wait(READY, READY_SECONDS)
        return _is_acknowledged(cluster, forced if serves else cluster.members[1])


def deleted_and_put(directory: Path, kind: str) -> Outcome:
    """One transaction deletes all keys from "a" on, and puts one of them. A compaction names its revision."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        member.client.put(b"key", b"old")
        delete = RequestOp(request_delete_range=DeleteRangeRequest(key=b"a", range_end=b"\0"))
        put = RequestOp(request_put=PutRequest(key=b"key", value=b"acknowledged"))
        revision = member.client.ask("KV/Txn", TxnRequest(success=[delete, put]), TxnResponse).header.revision
        member.client.ask(
            "KV/Compact", CompactionRequest(revision=revision, physical=True), CompactionResponse
        )
        member.stop()
        cluster.restart(member)
        return _is_acknowledged(cluster, member)


def _is_acknowledged(cluster: Cluster, member: Member) -> Outcome:
    cluster.retried(lambda: member.client.get(b"key"))
    value = member.client.get(b"key")
    seen = "is gone" if value is None else f"has the {value.decode()} value"
    return right_if(value == b"acknowledged", f"the key that was written {seen}")


def _tear(log: bytes, changes: int) -> bytes:
    """Return a log that has zeros from the first commit index behind that many changes of members."""
    at = 0
    while size := int.from_bytes(log[at : at + 7], "little"):
        record = Record.FromString(log[at + 8 : at + 8 + size])
        if record.type == STATE_RECORD and changes == 0:
            return log[:at].ljust(len(log), b"\0")
        if record.type == ENTRY_RECORD and Entry.FromString(record.data).Type == EntryConfChange:
            changes -= 1
        at += 8 + size + -size % 8
    raise AssertionError(f"the log lacks {changes} changes of members")
