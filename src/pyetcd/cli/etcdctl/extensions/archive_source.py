"""Chooses the timeline for `revert` and `archive log`: the cluster's own, unless `--timeline` names one.

A cluster's ID is not proof, because a test copy may have the same. So a member is asked which timeline it
continues. If none tells, the ID must leave only one choice.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from pyetcd import logs
from pyetcd.archive.errors import ArchiveError
from pyetcd.archive.layout import timelines
from pyetcd.archive.objects import open_objects
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive import OFF, report_of
from pyetcd.cli.etcdctl.session import typed_client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.client.errors import EtcdError
from pyetcd.explore.metrics import Unknown


class Source(NamedTuple):
    place: str
    key_file: str
    timeline: str


@contextmanager
def reading(call: Invocation) -> Iterator[Source]:
    """Provide what to read, and turn the archive's errors in the block into Exit."""
    logs.setup("info", "console", [])  # a replay would log as a member does
    place, key_file, timeline = call.text("from"), call.text("archive-key-file"), call.text("timeline")
    others: list[str] = []
    try:
        if not place or not timeline:
            settings = Settings(call)
            report = _archiving_member(settings)
            place = place or str(report.get("place", ""))
            if not place:
                raise ArchiveError("no member has told where its archive is; name the place with --from")
            if not timeline:
                names = [each.name for each in timelines(open_objects(place, key_file))]
                timeline = _own(names, str(report.get("timeline", "")), settings)
                others = [name for name in names if name != timeline]
        yield Source(place, key_file, timeline)
    except ArchiveError as error:
        hint = f"\n--timeline can name another timeline: {', '.join(others)}" if others else ""
        raise Exit(ERROR, f"{error}{hint}") from None


def _archiving_member(settings: Settings) -> dict[str, object]:
    for endpoint in settings.endpoints:
        with suppress(Unknown):
            if (report := report_of(endpoint, settings)) is not OFF:
                return report
    return OFF


def _own(names: list[str], reported: str, settings: Settings) -> str:
    if reported in names or not names:
        return reported
    choice = f"choose one with --timeline: {', '.join(names)}"
    try:
        with typed_client(settings) as client:
            cluster_id = client.maintenance.status().cluster_id
    except EtcdError as error:
        raise ArchiveError(f"cannot ask the cluster for its timeline ({error}); {choice}") from None
    fitting = [name for name in names if name.startswith(f"{cluster_id:016x}-")]
    if reported or not fitting:
        raise ArchiveError(f"no timeline here belongs to this cluster; {choice}")
    if len(fitting) > 1:
        raise ArchiveError(f"several timelines have this cluster's ID; {choice}")
    return fitting[0]
