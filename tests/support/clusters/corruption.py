"""Changes a member's data, and has the cluster compare its hashes."""

from __future__ import annotations

from collections.abc import Callable
from urllib.request import urlopen

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import AlarmMember, AlarmRequest, AlarmResponse
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.server.scrape import scrape_url

KEYS = 20
FOUND_SECONDS = 30.0


def changed_behind_its_back(member: Member) -> None:
    """One value in its database, with all checksums in order, as a bug would change it."""
    backend = Backend.open(OsFiles(), str(member.data / "member" / "snap" / "db"), None)
    try:
        [(bucket_key, record)] = backend.scan(schema.KEY, b"", None, 1)
        pair = KeyValue.FromString(record)
        pair.value = b"changed"
        backend.put(schema.KEY, bucket_key, pair.SerializeToString())
        backend.commit_now()
    finally:
        backend.discard()


def with_history(start: Start, kinds: list[str], **flags: object) -> tuple[Cluster, Member]:
    """Three members, led by the first, and one of the others, which has been stopped."""
    cluster = start(kinds, 3, **flags)
    leader = cluster.members[0]
    cluster.move_leader(leader)
    for number in range(KEYS):
        leader.client.put(b"%d" % number, b"a value")
    cluster.same_hashes()
    victim = cluster.members[1]
    victim.stop()
    return cluster, victim


def alarms(member: Member) -> list[AlarmMember]:
    return list(member.client.ask("Maintenance/Alarm", AlarmRequest(), AlarmResponse).alarms)


def ask_to_compare(member: Member) -> None:
    """Spare the test the twelve hours until its next check."""
    urlopen(f"{member.peer_url}/pyetcd/compare", b"", FOUND_SECONDS).close()


def compact_everywhere(cluster: Cluster, begin: Callable[[], object]) -> None:
    """Wait for the end of a compaction, because one that overlaps the previous one leaves no hash."""

    def finished(member: Member) -> int:
        return member.log.read_text().count("finished scheduled compaction")

    before = {member: finished(member) for member in cluster.members}
    begin()
    until(lambda: all(finished(member) > count for member, count in before.items()), "the compaction")


def hashes_computed(member: Member) -> float:
    return scrape_url(member.client_url).values["etcd_mvcc_hash_rev_duration_seconds_count"]
