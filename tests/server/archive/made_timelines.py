"""Writes timelines without a member: the kept base of an empty database, and entries after it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest
from pyetcd.server.archive.batches import AppliedEntries, Moment, batch_of
from pyetcd.server.archive.catalog import read_catalogs
from pyetcd.server.archive.layout import Origin, SegmentHeader, Timeline, part_names, timeline_name
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.store.cluster.incarnation import UNKNOWN, Incarnation

DAY = 86400


def put(key: bytes, value: bytes = b"") -> bytes:
    return InternalRaftRequest(put=PutRequest(key=key, value=value)).SerializeToString()


def delete(key: bytes, end: bytes = b"") -> bytes:
    return InternalRaftRequest(delete_range=DeleteRangeRequest(key=key, range_end=end)).SerializeToString()


class Made:
    """A timeline that begins at `unix` with a base at revision 1."""

    def __init__(
        self,
        objects: Objects,
        cluster_id: int = 1,
        serial: int = 1,
        unix: float = 1000.0,
        retention_seconds: float = 7 * DAY,
        restored_from: str = "",
        incarnation: Incarnation = UNKNOWN,
    ) -> None:
        [kept] = read_catalogs(open_objects(str(Path(__file__).parent / "format1" / "plain")))
        self.name = timeline_name(cluster_id, serial)
        self.timeline = Timeline(objects, self.name)
        self.end = kept.bases[0].moment._replace(unix_ms=int(unix * 1000))
        self.number, self.run = 0, 1
        self._origin = str(Origin("f", self.end.unix_ms, restored_from, incarnation=incarnation))
        self._base = kept.bases[0]._replace(origin=self._origin, retention_seconds=retention_seconds)
        [self._database] = kept.timeline.database(kept.bases[0])
        self.segment(seconds=0)
        self.base()

    def base(self) -> None:
        assert self.end.revision == 1, "the database is empty"
        name = self.timeline.base_name(self.number, 1, self.end.unix_ms)
        base = self._base._replace(name=name, segment=self.number, moment=self.end)
        self.timeline.prepare_part(*part_names(base), self._database)()
        self.timeline.write_base(base)

    def segment(self, entries: Sequence[bytes] = (), seconds: float = 10, doubt_ms: int = 0) -> None:
        """Each entry must make a revision."""
        unix_ms = self.end.unix_ms + int(seconds * 1000)
        end = Moment(self.end.entry + len(entries), self.end.revision + len(entries), unix_ms)
        self.write([batch_of(*end, list(entries), doubt_ms)] if entries else [], end)

    def write(self, batches: Sequence[AppliedEntries], end: Moment) -> None:
        start, self.end = self.end, end
        self.number += 1
        header = SegmentHeader(self.number, self._origin, self.run, start, end, "f", 0)
        self.timeline.write_segment(header, batches)
