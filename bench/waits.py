"""`python -m bench.waits`: what an operator waits for during an outage; pyetcd beside real etcd.

It needs disk space for three times the database.

python -m bench.waits                                  1 GiB, of large values and of small ones
python -m bench.waits --megabytes 8192 --rounds 1
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile

from bench.cluster import Member
from bench.databases import KEPT_ENTRIES, objects_in, write_objects
from bench.disk import wait_until_calm
from bench.load import run
from bench.pages import (
    Rounds,
    add_choices,
    parser_of,
    programs_of,
    side_by_side,
    table,
    write_page,
    write_rounds,
)
from bench.process import anonymous_bytes
from bench.programs import BUILT, Programs
from bench.recovery import RECEIVED
from bench.rounds import progress
from bench.servers import GO, ServerFailed
from pyetcd import connect
from pyetcd._native import crc32c, write_back
from tests.support.ports import free_port

MIB = 1 << 20
VALUES = {"large": (10_000, 10_300), "small": (500, 690)}  # bytes of a value, and of its share of the file
MEMORY = "memory after the start, MiB"
READ, HASH, WRITE = "read", "SHA-256", "write"
# The work on each byte that a step cannot avoid. The slowest part is its floor, because they can overlap.
STEPS = {
    "start": [READ],
    "endpoint hashkv": [READ],
    "snapshot save, by Go's etcdctl": [HASH, WRITE],
    "snapshot save, by its own etcdctl": [HASH, WRITE],
    "snapshot status": [READ],
    "snapshot restore": [HASH, WRITE],
    "catch-up of a learner": [READ, WRITE],
}
START, HASH_KV, SAVE, OWN_SAVE, STATUS, RESTORE, CATCH_UP = STEPS
FLOOR = "floor"
CATCH_UP_SECONDS = 1800.0

Figures = Iterator[tuple[str, float]]


class Steps:
    """One member with a large database. Both kinds of server take turns on its data directory."""

    def __init__(self, programs: Programs, size_bytes: int, stack: ExitStack) -> None:
        self._programs, self._size_bytes = programs, size_bytes
        self._scratch = Path(stack.enter_context(TemporaryDirectory()))
        self._member = self._new_member(GO, "first", stack)

    def fill(self, value_bytes: int, stored_bytes: int) -> int:
        """Write the database, and return the number of its keys."""
        member, keys = self._member, objects_in(self._size_bytes, stored_bytes)
        member.begin()
        member.wait_healthy()
        member.stop()
        write_objects(member.database, keys, value_bytes)
        return keys

    def floors(self) -> Figures:
        database = self._member.database
        _warm(database)
        yield READ, _read(database, crc32c)
        yield HASH, _read(database, hashlib.sha256().update)
        with TemporaryFile(buffering=0) as copy:
            began = time.monotonic()
            _read(database, lambda data: write_back(copy.fileno(), copy.tell(), copy.write(data)))
            os.fsync(copy.fileno())
            yield WRITE, time.monotonic() - began

    def of(self, kind: str) -> Figures:
        member, snapshot, restored = self._member, self._scratch / "snapshot", self._scratch / "restored"
        tools = BUILT if kind == GO else self._programs.pyetcd
        member.switch_to(kind)
        _warm(member.database)
        member.begin()
        yield START, member.wait_healthy()
        yield MEMORY, anonymous_bytes(member.pid) / MIB
        yield HASH_KV, _timed(member.database, self._etcdctl(BUILT, "endpoint", "hashkv"))
        yield CATCH_UP, self._catch_up(kind)
        saved = _timed(member.database, self._etcdctl(BUILT, "snapshot", "save", snapshot))
        yield SAVE, saved
        if kind != GO:
            snapshot.unlink()
            saved = _timed(member.database, self._etcdctl(tools, "snapshot", "save", snapshot))
        yield OWN_SAVE, saved
        member.stop()
        etcdutl = [tools / "etcdutl", "snapshot"]
        yield STATUS, _timed(snapshot, [*etcdutl, "status", snapshot])
        yield RESTORE, _timed(snapshot, [*etcdutl, "restore", snapshot, "--data-dir", restored])
        snapshot.unlink()
        shutil.rmtree(restored)

    def _catch_up(self, kind: str) -> float:
        """Return the time from a new learner's start until it serves a linearizable read."""
        leader = self._member
        run(self._programs, leader, "put-each", clients=256, conns=16, keys=KEPT_ENTRIES + 1000)
        with ExitStack() as stack:
            learner = self._new_member(kind, "second", stack)
            learner.initial_cluster += f",{leader.initial_cluster}"
            learner.flags.append("--initial-cluster-state=existing")
            adding = self._etcdctl(
                BUILT, "member", "add", "second", "--learner", "--peer-urls", learner.peer_url
            )
            id = _output(adding).split()[1]
            _warm(leader.database)
            stack.enter_context(_writing(leader))
            learner.begin()
            seconds = learner.wait_healthy(CATCH_UP_SECONDS)
            if not learner.metric(RECEIVED):
                raise ServerFailed(f"a learner of {kind} caught up without a snapshot")
        _output(self._etcdctl(BUILT, "member", "remove", id))
        return seconds

    def _new_member(self, kind: str, name: str, stack: ExitStack) -> Member:
        client_port, peer_port = free_port(), free_port()
        member = Member(kind, self._programs, name, (client_port, peer_port))
        member.initial_cluster = f"{name}={member.peer_url}"
        member.flags.append(f"--quota-backend-bytes={2 * self._size_bytes + 2048 * MIB}")
        stack.callback(member.discard, at_once=True)
        return member

    def _etcdctl(self, folder: Path, *arguments: object) -> list[object]:
        return [folder / "etcdctl", "--endpoints", self._member.endpoint, "--command-timeout=1h", *arguments]


@contextmanager
def _writing(member: Member) -> Iterator[None]:
    """Put ten keys a second. In an idle cluster, Go's learner may never begin to serve after its snapshot."""
    done = threading.Event()

    def write() -> None:
        with connect(member.endpoint) as client:
            while not done.wait(0.1):
                client.put("beside", "")

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            done.set()
        writing.result()


def _read(path: Path, take: Callable[[memoryview], object]) -> float:
    began, buffer = time.monotonic(), memoryview(bytearray(MIB))
    with path.open("rb", buffering=0) as file:
        while size := file.readinto(buffer):
            take(buffer[:size])
    return time.monotonic() - began


def _warm(path: Path) -> None:
    """Put the file into the page cache, once the disk has recovered from the step before."""
    wait_until_calm()
    _read(path, len)


def _timed(source: Path, command: Sequence[object]) -> float:
    _warm(source)
    began = time.monotonic()
    _output(command)
    return time.monotonic() - began


def _output(command: Sequence[object]) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True)
    if done.returncode:
        raise ServerFailed(f"{command[0]} failed: {done.stderr[-2000:]}")
    return done.stdout


def _table(rounds: Rounds, values: str) -> str:
    rows = []
    for step in [*STEPS, MEMORY]:
        floors = [median(rounds[f"{values}: {part}"][FLOOR]) for part in STEPS.get(step, ())]
        rows.append(
            [step, f"{max(floors):.2f}" if floors else "", *side_by_side(rounds[f"{values}: {step}"])]
        )
    return table(["step, in seconds"], ["floor", "Go", "pyetcd", "ratio"], rows)


def main() -> int:
    parser = parser_of("waits", __doc__)
    add_choices(parser, "--values", list(VALUES))
    parser.add_argument("--megabytes", type=int, default=1024, help="of the database (default 1024)")
    parser.add_argument("--rounds", type=int, default=3, help="whose median counts (default 3)")
    options = parser.parse_args()
    programs = programs_of(options, tools=["etcdctl", "etcdutl"])
    paragraphs = [
        f"Medians of {options.rounds} alternating rounds, with the range in parentheses. The floor is the "
        "slowest of reading, hashing and writing the database once, as far as a step needs them."
    ]
    rounds: dict[str, dict[str, list[float]]] = {}
    for values in options.values:
        with ExitStack() as stack:
            steps = Steps(programs, options.megabytes * MIB, stack)
            keys = steps.fill(*VALUES[values])
            for kind in [FLOOR, *options.servers] * options.rounds:
                for step, figure in steps.floors() if kind == FLOOR else steps.of(kind):
                    progress(f"{values} values, {kind:6} {step}: {figure:.2f}")
                    rounds.setdefault(f"{values}: {step}", {}).setdefault(kind, []).append(figure)
        paragraphs += [f"## {keys:,} keys with values of {VALUES[values][0]:,} bytes", _table(rounds, values)]
    print(
        write_page(options.out, programs, f"Waits with a database of {options.megabytes:,} MiB", *paragraphs)
    )
    write_rounds(options.out, rounds)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
