"""Chooses what etcdctl's commands read: the archive, its timeline and the moment.

The timeline is the cluster's own, unless `--timeline` names one.

A cluster's ID is not proof, because a test copy may have the same. So a member is asked which timeline it
continues. If none tells, the ID must leave only one timeline that is not retired.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive import OFF, report_of
from pyetcd.cli.etcdctl.session import typed_client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.client.admin_results import Status
from pyetcd.client.errors import EtcdError
from pyetcd.client.results import KeyValue
from pyetcd.explore.fetching import Unknown
from pyetcd.proto import kv_pb2
from pyetcd.server.archive.catalog import Catalog, find, read_catalogs
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import Timeline, timelines
from pyetcd.server.archive.lineage import clusters, holder_of
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.times import parse_time, shown

_WAIT_SECONDS = 30  # three times the default --archive-interval


class Source(NamedTuple):
    location: str
    key_file: str
    timeline: str
    reported: str  # the timeline that a member continues, if one was asked and has told


@contextmanager
def reading(
    call: Invocation, settings: Settings, revision: int = 0, *, waits: bool = True
) -> Iterator[Source]:
    """Provide what to read, and turn the archive's errors in the block into Exit.

    A `revision` that the cluster's timeline never had is refused with the name of a retired one that has it.
    """
    logs.setup("info", "console", [])  # a replay would log as a member does
    location, key_file, timeline = call.text("from"), call.text("archive-key-file"), call.text("timeline")
    others: list[str] = []
    reported = ""
    try:
        if not location or not timeline:
            report, causes = _archiving_member(settings)
            location, reported = location or str(report.get("place", "")), str(report.get("timeline", ""))
            if not location:
                silence = "no member has reported where its archive is"
                if "permission denied" in causes:
                    silence = "the members tell only root where their archive is"
                raise ArchiveError(f"{silence}{causes}; give its location with --from")
            if not timeline and (found := timelines(open_objects(location, key_file, waits=waits))):
                chosen = _own(found, reported, settings)
                if revision and len(found) > 1:
                    _refuse_retired(revision, chosen, found, settings)
                timeline, others = chosen.name, [each.name for each in found if each is not chosen]
        yield Source(location, key_file, timeline, reported)
    except ArchiveError as error:
        hint = f"\n--timeline can name another timeline: {', '.join(others)}" if others else ""
        raise Exit(ERROR, f"{error}{hint}") from None


def time_flag(call: Invocation, flag: str, *, begins_period: bool = False) -> int:
    """Return a flag's time in milliseconds since 1970, and print how it was understood. Raises Exit."""
    try:
        unix_ms, zone = parse_time(call.text(flag), time.time(), begins_period=begins_period)
    except ArchiveError as error:
        raise Exit(BAD_ARGS, str(error)) from None
    if zone:
        print(f"Warning: --{flag} names no time zone; using {zone}.", file=sys.stderr)
    print(f"--{flag} is {shown(unix_ms)}.", file=sys.stderr)
    return unix_ms


def revision_at(call: Invocation, settings: Settings, unix_ms: int) -> tuple[int, bool]:
    """Return the revision that was current at a time, and whether a member continues its timeline.

    If none does, the cluster may have been restored, and mean another state by that number. Raises Exit.
    """
    with reading(call, settings) as source:
        revision = find(catalogs_reaching(source, settings, unix_ms=unix_ms), unix_ms=unix_ms).revision
    print(f"That is revision {revision} in timeline {source.timeline}.", file=sys.stderr)
    return revision, continued_timeline(settings) == source.timeline


def continued_timeline(settings: Settings) -> str:
    """Return the timeline that a member says it continues, or "" if none tells."""
    report, _ = _archiving_member(settings)
    return str(report.get("timeline", ""))


def catalogs_reaching(
    source: Source, settings: Settings, *, unix_ms: int = 0, revision: int = 0, waits: bool = True
) -> list[Catalog]:
    """Read the catalogs. Wait a while for a past time or a revision that a member has yet to archive.

    One that is `failing` may archive well, and only be unable to expire a locked object. A revision is the
    cluster's own, so a member that is not among the endpoints may archive it. `waits` says whether to wait
    for a bucket in trouble.
    """
    objects = open_objects(source.location, source.key_file, waits=waits)
    catalogs = read_catalogs(objects, source.timeline)
    for waited in range(_WAIT_SECONDS if unix_ms or revision else 0):
        ends = [window.end for catalog in catalogs for window in catalog.windows()]
        is_beyond = all(end.revision < revision or end.unix_ms < unix_ms for end in ends)
        if not (ends and is_beyond and unix_ms <= time.time() * 1000):
            break
        report, _ = _archiving_member(settings)
        may_grow = report.get("timeline") == source.timeline or (report is OFF and revision)
        if report.get("state") == "stalled" or not may_grow:
            break
        if not waited:
            wanted = f"revision {revision}" if revision else "that time"
            print(
                f"Waiting up to {_WAIT_SECONDS} seconds for the archive to reach {wanted}.", file=sys.stderr
            )
        time.sleep(1)
        catalogs = read_catalogs(objects, source.timeline)
    return catalogs


def key_values(records: Iterable[bytes]) -> Iterator[KeyValue]:
    """Decode an archive's records into the client's type."""
    kvs = map(kv_pb2.KeyValue.FromString, records)
    return (KeyValue._make(getattr(kv, field) for field in KeyValue._fields) for kv in kvs)


def _archiving_member(settings: Settings) -> tuple[dict[str, object], str]:
    """Return the first report of an archive, or else OFF and why endpoints did not answer, in brackets."""
    causes = []
    for endpoint in settings.endpoints:
        try:
            if (report := report_of(endpoint, settings)) is not OFF:
                return report, ""
        except Unknown as error:
            causes.append(f"{endpoint}: {error}")
    return OFF, f" ({'; '.join(causes)})" if causes else ""


def _own(found: list[Timeline], reported: str, settings: Settings) -> Timeline:
    if reported:
        fitting = [each for each in found if each.name == reported]
    else:
        cluster_id = _status(found, settings).cluster_id
        fitting = [each for each in found if each.cluster_id == cluster_id]
    if len(fitting) > 1:
        fitting = [each.timeline for each in clusters([Catalog(each) for each in fitting])]
    if not fitting:
        raise _refusal("no timeline here belongs to this cluster", found)
    if len(fitting) > 1:
        raise _refusal("several clusters here have this cluster's ID", found)
    return fitting[0]


def _refuse_retired(revision: int, own: Timeline, found: list[Timeline], settings: Settings) -> None:
    holder = holder_of(revision, Catalog(own), _status(found, settings).revision, found).timeline
    if holder is not own:
        raise ArchiveError(
            f"revision {revision} is not in this cluster's timeline {own.name}, and a restore may have "
            f"discarded it; to read it from the former timeline, add --timeline {holder.name}"
        )


def _status(found: list[Timeline], settings: Settings) -> Status:
    try:
        with typed_client(settings) as client:
            return client.maintenance.status()
    except EtcdError as error:
        raise _refusal(f"cannot ask the cluster for its timeline ({error})", found) from None


def _refusal(cause: str, found: list[Timeline]) -> ArchiveError:
    return ArchiveError(f"{cause}; choose one with --timeline: {', '.join(each.name for each in found)}")
