"""Runs one crowd against a new cluster."""

from __future__ import annotations

import gzip
import hashlib
import json
import re
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import GO
from tests.crowd.plan import Plan
from tests.go_programs import REPOSITORY, go_program

KEPT = REPOSITORY / "build" / "crowd"
GUARD_SECONDS = 120
ELECTION_MILLISECONDS = 5000  # twice the leader's longest pause
SAMPLE_SECONDS = 0.05
COMPACTED = "required revision has been compacted"
LAST_RESORT = (
    "Unavailable: etcdserver: the stream was ended because its client stopped reading",
    "Unavailable: stream terminated by RST_STREAM with error code: REFUSED_STREAM",
    "Unavailable: error reading from server",  # the client read nothing on the whole connection
    "HTTP/1.1: closed",
)


@dataclass(frozen=True)
class Outcome:
    result: str = ""
    error: str = ""
    unread: bool = False  # its client had stopped reading
    overtaken: bool = False  # and a compaction passed it meanwhile

    @property
    def is_excused(self) -> bool:
        if self.error.endswith(COMPACTED):
            return self.overtaken
        return self.unread and self.error.startswith(LAST_RESORT)


@dataclass(frozen=True)
class Run:
    roles: list[str]
    calls: dict[str, Outcome]
    peaks_mib: list[int]  # RssAnon of each member: the leader first, and the crowd's member last
    seconds: float

    @property
    def is_clean(self) -> bool:
        return all(outcome.is_excused for outcome in self.calls.values() if outcome.error)

    @classmethod
    def parse(cls, text: bytes, **measured: object) -> Run:
        fields = json.loads(text) | measured
        calls = {name: Outcome(**outcome) for name, outcome in fields.pop("calls").items()}
        return cls(calls=calls, **fields)


def run(
    plan: Plan, kind: str, directory: Path, guard_seconds: int = GUARD_SECONDS, before: Sequence[str] = ()
) -> Run:
    """Leave the members' logs and the crowd's output in `directory`."""
    go_program("crowd")  # built before anything runs
    directory.mkdir(parents=True)
    cluster = Cluster(directory, [kind] * plan.members, election_timeout=ELECTION_MILLISECONDS)
    for member in cluster.members:
        member.variables, member.before = plan.variables(), list(before)
    with cluster:
        return press(cluster, plan.seed, plan.load_mib, guard_seconds)


def press(cluster: Cluster, seed: int, load_mib: int, guard_seconds: int) -> Run:
    """Run the crowd against a cluster that has started, and is empty."""
    leader, output = cluster.leader(), cluster.directory / "calls.json"
    members = [leader, *cluster.others(leader)]
    command = [
        go_program("crowd"),
        f"-seed={seed}",
        "-endpoints=" + ",".join(f"127.0.0.1:{member.port}" for member in members),
        f"-leader-pid={leader.process.pid}",
        f"-load-bytes={load_mib << 20}",
        f"-guard={guard_seconds}s",
    ]
    began, peaks = time.monotonic(), dict.fromkeys(members, 0)
    with output.open("w") as file, subprocess.Popen(command, stdout=file) as crowd:
        while crowd.poll() is None:
            peaks = {member: max(peak, _anonymous_mib(member)) for member, peak in peaks.items()}
            time.sleep(SAMPLE_SECONDS)
    seconds = time.monotonic() - began
    assert crowd.returncode == 0, f"the crowd ended with {crowd.returncode}"
    for member in members:
        assert member.running, f"{member!r} has ended\n{member.log_end()}"
    return Run.parse(output.read_bytes(), peaks_mib=list(peaks.values()), seconds=seconds)


def run_on_go(plan: Plan, directory: Path) -> Run:
    """Reuse an earlier clean run if there is one."""
    key = hashlib.sha256(f"{plan} {_hash_of('crowd')} {_hash_of('etcd')}".encode()).hexdigest()
    kept = KEPT / "go" / f"{plan.seed}-{key[:16]}.json.gz"
    if kept.exists():
        return Run.parse(gzip.decompress(kept.read_bytes()))
    found = run(plan, GO, directory)
    if not found.is_clean:  # on a busy machine, a burst of puts can outlast the server's own timeout
        found = run(plan, GO, directory / "again")
    if found.is_clean:
        kept.parent.mkdir(parents=True, exist_ok=True)
        new = kept.with_suffix(".new")
        new.write_bytes(gzip.compress(json.dumps(found, default=vars).encode(), 1))
        new.replace(kept)
    return found


@cache
def _hash_of(program: str) -> str:
    with go_program(program).open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _anonymous_mib(member: Member) -> int:
    found = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{member.process.pid}/status").read_text())
    return int(found[1]) >> 10 if found else 0  # a process that has ended has none
