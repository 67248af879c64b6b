"""The names and contents of a timeline's objects: segments of the log, bases, and the parts of bases.

Only entries with a request matter, because a restore replaces the membership. All others are stored as empty,
and every moment names an entry with a request.

Readers ignore header fields that they do not know. Earlier releases do not, so a new field would keep the
members that are not upgraded yet from archiving. So a batch's `earliest_ms` is stored before it, as a batch
with the index 0 and no entries, which they pass over. In place of a revision, it can have `_GO_ORDER`, and
its data are the `outcomes`.
"""

from __future__ import annotations

import json
import re
import struct
import zlib
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.errors import Missing, Unlistable, Unreadable
from pyetcd.server.archive.logins import has_grants, without_logins
from pyetcd.server.archive.objects import Objects
from pyetcd.store.cluster.incarnation import UNKNOWN, Incarnation

PART_BYTES: Final = 4 << 20  # of the database, before compression
HASH_BYTES_PER_SECOND: Final = 1 << 20  # hashing a database this rarely takes about 0.3 % of a core
TIMELINE_NAME: Final = re.compile(r"([0-9a-f]{16})-([0-9]{4,})")  # the cluster's ID, and a serial number
INDEX: Final = "timelines"  # a bucket's folder with an empty object for each timeline

_OBJECT_NAME: Final = re.compile(
    r"/(log/\d{12}\.segment|bases/\d{12}-[0-9a-f]+-\d+\.(base|\d+\.part))(\.[0-9a-f]+\.tmp)?", re.ASCII
)
_ORIGIN: Final = re.compile(r"([^\W_]+)(?:_(\d+)_([0-9a-f]+)_([0-9a-f]+))?\w*-(\d+)(?:/(.*))?")
_BATCH: Final = struct.Struct("<qqqII")  # the moment, and the sizes of `lengths` and `data`
_GO_ORDER: Final = 1  # the next batch has grants, and its writer sorts permissions as Go etcd does


class Origin(NamedTuple):
    """How a timeline began. Its text tells timelines apart if a name is used again.

    Earlier releases did not record the last two fields, and read them as a part of the fingerprint.
    """

    fingerprint: str  # of the timeline's first entry
    unix_ms: int
    restored_from: str = ""  # a timeline's name
    revision: int = 0
    incarnation: Incarnation = UNKNOWN

    def __str__(self) -> str:
        cluster = f"{self.revision}_{self.incarnation.origin:x}_{self.incarnation.founding_hash:x}"
        return f"{self.fingerprint}_{cluster}-{self.unix_ms}/{self.restored_from}".rstrip("/")

    @classmethod
    def parse(cls, text: str) -> Origin:
        """Read the text that `str` gives. Any other text counts as a bare fingerprint."""
        match = _ORIGIN.fullmatch(text)
        if match is None:
            return cls(text, 0)
        fingerprint, revision, origin, founding_hash, unix_ms, restored_from = match.groups()
        return cls(
            fingerprint=fingerprint,
            unix_ms=int(unix_ms),
            restored_from=restored_from or "",
            revision=int(revision or 0),
            incarnation=Incarnation(int(origin or "0", 16), int(founding_hash or "0", 16)),
        )


class SegmentHeader(NamedTuple):
    """The header of a segment, which holds the entries after `start` up to `end`. There may be none."""

    number: int
    origin: str  # the text of an `Origin`
    run: int  # the number of the segment since which no entry is missing and the times are unbroken
    start: Moment
    end: Moment
    fingerprint: str  # of the entry at `end`
    base_ms: int  # the time of the newest base that leads here, or 0 if there is none
    member: str = ""  # the writer's ID
    term: int = 0  # the writer's raft term if it was the preferred writer, otherwise 0
    hash: Sequence[int] = ()  # a HashKV of the writer: hash, compacted revision, revision


class Base(NamedTuple):
    """The description of a copy of the database. It is written last, so it marks the copy as complete."""

    name: str
    origin: str
    segment: int  # this segment ends at or before `moment`, so a replay needs only later ones
    moment: Moment
    size: int
    heartbeat_ms: int  # these three settings affect how leases are stored
    election_ms: int
    persists_checkpoints: bool
    retention_seconds: float = 0.0  # what the writer promises; 0 is for ever


class Timeline:
    """Reads and writes the objects of one timeline. All calls block."""

    def __init__(self, objects: Objects, name: str) -> None:
        self.name = name
        self.store = objects.store
        self._objects = objects

    @property
    def cluster_id(self) -> int:
        return int(self.name.partition("-")[0], 16)

    @property
    def serial(self) -> int:
        return int(self.name.partition("-")[2])

    def _sizes(self, folder: str) -> dict[str, int]:
        """Return the sizes of a folder's objects, by name.

        Foreign files are left out, so that they are neither read nor removed.
        """
        sizes = self.store.sizes(f"{self.name}/{folder}")
        return {name: size for name, size in sizes.items() if _OBJECT_NAME.fullmatch(name, len(self.name))}

    def log_sizes(self) -> dict[str, int]:
        """Return the sizes of the log's objects, by name."""
        sizes = self._sizes("log")
        numbers = segment_numbers(sizes)
        if not numbers or numbers[-1] - numbers[0] < len(numbers):
            return sizes
        # A listing may have skipped a segment that was created meanwhile, and still show a later one.
        return {name: size for name, size in self._sizes("log").items() if number_in(name) <= numbers[-1]}

    def base_sizes(self) -> dict[str, int]:
        return self._sizes("bases")

    def segment_name(self, number: int) -> str:
        return f"{self.name}/log/{number:012d}.segment"

    def base_name(self, segment: int, member_id: int, unix_ms: int) -> str:
        return f"{self.name}/bases/{segment:012d}-{member_id:x}-{unix_ms}"

    def write_segment(self, segment: SegmentHeader, batches: Iterable[AppliedEntries]) -> None:
        """Store a segment without its logins. Raise Taken if its number is in use."""
        parts: list[bytes] = []
        for each in map(without_logins, batches):
            order = _GO_ORDER if has_grants(each) else 0
            note = _BATCH.pack(0, order, each.earliest_ms, 0, len(each.outcomes)) + each.outcomes
            head = _BATCH.pack(each.entry, each.revision, each.unix_ms, len(each.lengths), len(each.data))
            parts += (note + head + each.lengths, each.data)
        header = json.dumps(segment._asdict()).encode()
        self._objects.create(self.segment_name(segment.number), header, *parts)

    def header(self, number: int) -> SegmentHeader:
        name = self.segment_name(number)
        header, _ = self._objects.read(name, with_body=False)
        return _parse_segment_header(name, header)

    def segment(self, number: int) -> tuple[SegmentHeader, list[AppliedEntries]]:
        name = self.segment_name(number)
        header, body = self._objects.read(name)
        batches = _parse_batches(body)
        return _parse_segment_header(name, header), batches

    def prepare_part(self, name: str, data: bytes) -> Callable[[], None]:
        """Compress and seal a part of a base. Return its write, which may be repeated after a failure."""
        sealed = self._objects.seal(name, b"", zlib.compress(data, 1))
        return partial(self._objects.create_sealed, name, sealed)

    def write_base(self, base: Base) -> None:
        self._objects.create(f"{base.name}.base", json.dumps(base._asdict()).encode())

    def base(self, name: str) -> Base:
        header, _ = self._objects.read(name)
        base = Base(**_fields(name, header, Base))
        return base._replace(moment=Moment(*base.moment[:3]))

    def complete_base(self, name: str, stored: Container[str]) -> Base:
        """Read a base's description, and raise Missing unless all its parts are among the `stored` names."""
        base = self.base(name)
        for part in part_names(base):
            if part not in stored:
                raise Missing(f"{part} is missing")
        return base

    def part(self, name: str) -> bytes:
        """Return a part of a base, still compressed."""
        _, body = self._objects.read(name)
        return body

    def database(self, base: Base) -> Iterator[bytes]:
        """Yield a base's database file in pieces."""
        for name in part_names(base):
            yield zlib.decompress(self.part(name))


def timelines(objects: Objects) -> list[Timeline]:
    """Return all timelines. If a foreign name keeps a bucket from listing them, go by its index."""
    try:
        return listed_timelines(objects)
    except Unlistable:
        if not (indexed := indexed_names(objects)):
            raise
        return existing(objects, indexed)


def listed_timelines(objects: Objects) -> list[Timeline]:
    """Return the timelines that the top level lists. Raises Unlistable."""
    names = sorted(filter(TIMELINE_NAME.fullmatch, objects.store.folders()))
    return [Timeline(objects, name) for name in names]


def indexed_names(objects: Objects) -> set[str]:
    """Return the names in a bucket's index. Some have expired, and some were never started."""
    names = (name.removeprefix(f"{INDEX}/") for name in objects.store.sizes(INDEX))
    return set(filter(TIMELINE_NAME.fullmatch, names))


def existing(objects: Objects, names: Iterable[str]) -> list[Timeline]:
    """Return the timelines with these names that have any object."""
    named = (Timeline(objects, name) for name in sorted(names))
    return [timeline for timeline in named if timeline.base_sizes() or timeline.log_sizes()]


def timeline_name(cluster_id: int, serial: int) -> str:
    return f"{cluster_id:016x}-{serial:04d}"


def number_in(name: str) -> int:
    """Return the segment number with which an object's name begins."""
    return int(name.rpartition("/")[2][:12])


def time_in(description: str) -> int:
    """Return the Unix milliseconds with which the name of a base's description ends."""
    return int(description.removesuffix(".base").rpartition("-")[2])


def segment_numbers(names: Iterable[str]) -> list[int]:
    return sorted(number_in(name) for name in names if name.endswith(".segment"))


def part_names(base: Base) -> list[str]:
    return [f"{base.name}.{at // PART_BYTES:06d}.part" for at in range(0, base.size, PART_BYTES)]


def _parse_batches(body: bytes) -> list[AppliedEntries]:
    batches = []
    offset = 0
    earliest_ms: int | None = None
    order, outcomes = 0, b""
    while offset < len(body):
        entry, revision, unix_ms, lengths_bytes, data_bytes = _BATCH.unpack_from(body, offset)
        lengths_start = offset + _BATCH.size
        data_start = lengths_start + lengths_bytes
        offset = data_start + data_bytes
        if entry == 0:  # it only describes the next batch
            earliest_ms, order, outcomes = unix_ms, revision, body[data_start:offset]
            continue
        lengths = body[lengths_start:data_start]
        data = body[data_start:offset]
        doubt_ms = 0 if earliest_ms is None else unix_ms - earliest_ms
        batches.append(
            AppliedEntries(
                entry=entry,
                revision=revision,
                unix_ms=unix_ms,
                lengths=lengths,
                data=data,
                doubt_ms=doubt_ms,
                outcomes=outcomes,
                has_former_order=order != _GO_ORDER,
            )
        )
        earliest_ms, order, outcomes = None, 0, b""
    return batches


def _parse_segment_header(name: str, header: bytes) -> SegmentHeader:
    read = SegmentHeader(**_fields(name, header, SegmentHeader))
    return read._replace(start=Moment(*read.start[:3]), end=Moment(*read.end[:3]), hash=tuple(read.hash[:3]))


def _fields(name: str, header: bytes, kind: type[SegmentHeader | Base]) -> dict[str, Any]:
    """Return the fields of `kind` from a JSON header. Raise Unreadable if one without a default is absent."""
    try:
        found = {**kind._field_defaults, **json.loads(header)}
        return {field: found[field] for field in kind._fields}
    except (ValueError, TypeError, KeyError) as error:
        raise Unreadable(f"{name} has a header that this release cannot read: {error!r}") from None
