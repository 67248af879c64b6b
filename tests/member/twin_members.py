"""Twins are members that apply one log in different ways. They must be equal after every entry.

One seed decides the log and how it is applied. Run as a script, this file prints the first twin's record, so
that a test can compare two builds of the package.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from hashlib import blake2b
from itertools import count
from pathlib import Path
from typing import Any

from pyetcd.member.member import Member
from pyetcd.raft import Entry
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.mvcc.change import Change, Span
from pyetcd.store.storage import schema
from pyetcd.store.storage.paging import Paging
from tests.member import virtual_time
from tests.member.driven_members import FedMember, Log, fed, leases_of
from tests.member.random_log import Author

SMALL_BUCKETS = [bucket for bucket in schema.ALL_BUCKETS if bucket not in (schema.KEY, schema.META)]

State = Mapping[str, str]
"""What a member holds, piece by piece: names of pieces and their digests."""


@dataclass(frozen=True, slots=True)
class Way:
    """How a twin applies the log. Each probability applies before each batch of entries."""

    batch_max: int = 1  # entries handed over at once
    turns_max: int | None = None  # of the loop between two batches; None: until nothing is left to do
    is_asked: bool = True  # by clients that wait for the answers
    pause: float = 0.0  # the chance that time passes
    restart: float = 0.0  # that the process is killed, or stopped, and starts again
    defragmentation: float = 0.0
    snapshot: float = 0.0  # that a snapshot takes the place of a part of the log
    is_primary: bool = False  # leases run out at this member
    lacks_memory: bool = False  # what is read has often to be waited for
    settings: Mapping[str, object] = field(default_factory=dict)


UNTOLD = ("STOPPED", "LEADER_CHANGED", "TIMEOUT")  # what became of it, other twins say
SMALL = {
    "backend_batch_limit": 20,
    "compaction_batch_limit": 7,
    "snapshot_count": 10,
    "snapshot_catchup_entries": 5,
}
OTHER = {
    "max_learners": 5,
    "max_txn_ops": 1,
    "max_request_bytes": 1,
    "bcrypt_cost": 4,
    "auth_token_ttl_seconds": 1,
}
WAYS = {
    "all at once": Way(batch_max=1000, turns_max=0),
    "a slow one": Way(batch_max=8, turns_max=3, pause=0.05),
    "a full one": Way(batch_max=3, turns_max=40, settings={"quota_backend_bytes": 1}),
    "unasked": Way(batch_max=8, turns_max=10, is_asked=False, is_primary=True),
    "short of memory": Way(batch_max=8, turns_max=30, lacks_memory=True),
    "in small steps": Way(batch_max=3, turns_max=20, pause=0.2, defragmentation=0.05, settings=SMALL),
    "restarted now and then": Way(batch_max=5, turns_max=20, pause=0.3, restart=0.1, settings=OTHER),
    "brought by snapshots": Way(batch_max=5, turns_max=20, pause=0.1, snapshot=0.1, restart=0.02),
}


def digest(value: object) -> str:
    return blake2b(repr(value).encode(), digest_size=8).hexdigest()


@dataclass
class Record:
    """A twin's state after each entry, its responses, and its final state."""

    states: dict[int, State] = field(default_factory=dict)
    answers: dict[int, str] = field(default_factory=dict)
    end: State = field(default_factory=dict)


class Forgetful(Paging):
    """Reports half of the requested data as not in memory the first time."""

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self._known: set[object] = set()

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool:
        return self._is_there((bucket, *keys))

    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool:
        return self._is_there((bucket, start, rows))

    async def have(self, bucket: bytes, keys: Sequence[bytes]) -> None: ...

    async def rest(self) -> None:
        await asyncio.sleep(0)

    def _is_there(self, asked: object) -> bool:
        is_known = asked in self._known
        self._known.add(asked)
        return is_known or self._chance.random() < 0.5


class Witness:
    """Notes a member's state between any two entries."""

    def __init__(self, member: Member, record: Record) -> None:
        self._member = member
        self._record = record
        self._apply = member.consensus._apply
        self._told: list[object] | None = None  # by the store since the last note
        member.consensus._apply = self._before
        member.store.watch(self._changed, self._changed_much)

    def begin_anew(self) -> None:
        """The member has got further without applying entries."""
        self._told = None

    def note(self, index: int) -> None:
        """Record the state when exactly the entries up to `index` are applied."""
        state = state_of(self._member)
        if self._told is not None:
            state["what watchers are told"] = digest(self._told)
        self._record.states[index] = state
        self._told = []

    def _before(self, entry: Entry) -> bool:
        if entry.index > self._member.applied_index:
            self.note(entry.index - 1)
        return self._apply(entry)

    def _changed(self, revision: int, changes: Sequence[Change]) -> None:
        if self._told is not None:
            self._told.append((revision, [(change.deleted, change.key, change.record) for change in changes]))

    def _changed_much(self, revision: int, spans: Sequence[Span]) -> None:
        if self._told is not None:
            self._told.append((revision, spans))


def state_of(member: Member) -> dict[str, str]:
    store, backend = member.store, member.backend
    return {
        "revisions": f"{store.revision}, {store.compact_revision}",
        "keys": str(store.key_count),
        "voters": digest(sorted(member.consensus.node.config.voters.ids())),
        **{bucket.decode(): digest(backend.scan(bucket, b"")) for bucket in SMALL_BUCKETS},
    }


async def end_of(member: Member) -> State:
    """Return the whole state once the background work is done."""
    store = member.store
    first = max(store.compact_revision + 1, 1)
    revisions = range(first, store.revision + 1, max((store.revision - first) // 5, 1))
    return {
        "key": digest(member.backend.scan(schema.KEY, b"")),
        "hashes": digest([finish(store.hash_kv(revision)) for revision in revisions]),
        "leases": digest(leases_of(member)),
        "the database": digest((await member.upkeep.hash())[0]),
    }


def told(answer: Answer | Exception) -> str:
    if isinstance(answer, Exception):
        return type(answer).__name__
    return f"{answer.revision} {digest(b''.join(answer.body))}"


async def write(seed: int, entries: int, directory: Path) -> tuple[Log, Record]:
    """Generate a log, and return it with the first twin's record."""
    log, record = Log(), Record()
    log.add(b"")
    async with fed(directory, log) as member:
        witness = Witness(member.member, record)
        author = Author(seed, log, member.member)
        while log.last < entries:
            author.write()
            await member.feed()
            await member.rest()
        await close(member, witness, record)
    return log, record


async def close(member: FedMember, witness: Witness, record: Record) -> None:
    await member.rest()
    member.member.backend.paging = None
    witness.note(member.member.applied_index)
    record.answers |= {index: told(answer) for index, answer in member.answers.items()}
    record.end = await end_of(member.member)


async def apply(log: Log, way: Way, chance: random.Random, directory: Path) -> Record:
    """Apply the log to another twin and return its record."""
    record = Record()
    async with fed(directory / "donor", log) as donor:
        for life in count():
            path, next_path = directory / str(life), directory / str(life + 1)
            is_killed = chance.random() < 0.5
            async with fed(path, log, **way.settings) as member:
                witness = Witness(member.member, record)
                if way.is_primary:
                    member.member.background.start_job(member.member.leases.lessor.promote(0.0))
                if way.lacks_memory:
                    member.member.backend.paging = Forgetful(chance)
                if await live(member, witness, way, chance, donor):
                    await close(member, witness, record)
                    return record
                if is_killed:
                    shutil.copytree(path, next_path)
            if not is_killed:
                path.rename(next_path)
    raise AssertionError("it lives until the log ends")


async def live(
    member: FedMember, witness: Witness, way: Way, chance: random.Random, donor: FedMember
) -> bool:
    """Apply the rest of the log. Return False if the member is stopped first."""
    defragmenting: list[asyncio.Task[None]] = []
    while (at := member.member.consensus.node.last_index) < member.log.last:
        if chance.random() < way.pause:
            await asyncio.sleep(chance.choice((0.01, 0.2, 2.0)))
        if chance.random() < way.restart:
            return False
        if chance.random() < way.defragmentation:
            defragmenting.append(asyncio.create_task(member.member.upkeep.defragment()))
        if chance.random() < way.snapshot:
            await donor.feed(min(at + chance.randint(1, 30), member.log.last), is_asked=False)
            await member.install(*await donor.snapshot())
            witness.begin_anew()
            continue
        upto = min(at + chance.randint(1, way.batch_max), member.log.last)
        turns = None if way.turns_max is None else chance.randint(0, way.turns_max)
        await member.feed(upto, is_asked=way.is_asked, turns=turns)
    while member.member.applied_index < member.log.last:
        await asyncio.sleep(0)
    await asyncio.gather(*defragmenting)
    return True


def difference(first: Record, other: Record) -> str:
    """Describe the first difference between two twins. The result is empty if they are equal."""
    for index, state in sorted(other.states.items()):
        wrong = [name for name, piece in state.items() if first.states[index].get(name, piece) != piece]
        if wrong:
            return f"behind entry {index}: {', '.join(wrong)}"
    for index, answer in sorted(other.answers.items()):
        expected = first.answers[index]
        if answer != expected and answer not in UNTOLD:
            return f"in the answer to entry {index}: {answer} instead of {expected}"
    wrong = [name for name, piece in other.end.items() if first.end[name] != piece]
    return f"at the end: {', '.join(wrong)}" if wrong else ""


def read_record(printed: dict[str, Any]) -> Record:
    """Parse the record that another process has printed."""
    states, answers = (
        {int(index): value for index, value in printed[name].items()} for name in ("states", "answers")
    )
    return Record(states, answers, printed["end"])


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        log, record = virtual_time.run(write(int(sys.argv[1]), int(sys.argv[2]), Path(directory)))
    print(json.dumps(asdict(record)))
