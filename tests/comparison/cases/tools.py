"""Cases in which the `etcdctl` of each server must not report a success that is none."""

from __future__ import annotations

import hashlib
import os
import signal
from pathlib import Path

from tests.clusters.cluster import Cluster
from tests.clusters.cluster_leases import leases, revoke
from tests.comparison.cases.programs import etcdctl
from tests.comparison.cases.verdict import Outcome, right_if
from tests.support.processes import freeze
from tests.support.waiting import HANG_SECONDS, until


def lost_lock(directory: Path, kind: str) -> Outcome:
    """The lease of `etcdctl lock NAME PROGRAM` ends while the program has 10 s of work left."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        with etcdctl(member, "lock", "job", "--", "sh", "-c", "touch begun; sleep 10; touch done") as holder:
            until((directory / "begun").exists, "the program begins")
            [lease] = leases(member.client)
            revoke(member.client, lease)
            code = holder.wait(HANG_SECONDS)
        has_run_on = (directory / "done").exists()
        seen = f"the program {'runs on' if has_run_on else 'is ended'}, and etcdctl exits with {code}"
        return right_if(code != 0 and not has_run_on, seen)


def two_saves(directory: Path, kind: str) -> Outcome:
    """One `snapshot save` pauses half way, and another saves a later state under the same name."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        for number in range(40):
            member.client.put(b"%d" % number, os.urandom(1 << 20), seconds=HANG_SECONDS)
        with etcdctl(member, "snapshot", "save", "backup.db") as first:
            until(lambda: any(part.stat().st_size for part in directory.glob("*.part")), pause_seconds=0.001)
            freeze(first)
            member.client.put(b"later", b"write")
            with etcdctl(member, "snapshot", "save", "backup.db") as second:
                assert second.wait(HANG_SECONDS) == 0, "the second save has failed"
            first.send_signal(signal.SIGCONT)
            first.wait(HANG_SECONDS)
    saved = (directory / "backup.db").read_bytes()
    (directory / "backup.db").unlink()
    is_whole = hashlib.sha256(saved[:-32]).digest() == saved[-32:]
    return right_if(
        is_whole, f"the file that was reported as saved {'has' if is_whole else 'fails'} its checksum"
    )
