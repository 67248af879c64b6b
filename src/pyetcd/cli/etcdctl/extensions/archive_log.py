"""`archive log`: lists what each revision has changed, who did it and when, and marks large deletions."""

from __future__ import annotations

import shlex
import sys
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive_source import reading, time_flag
from pyetcd.cli.etcdctl.extensions.authors import (
    UNDO_HINT,
    author_fields,
    doubt_text,
    name_text,
    time_fields,
    users_note,
)
from pyetcd.cli.etcdctl.extensions.exploring import (
    connected,
    fail_if_restricted,
    keys_counted,
    prefix_argument,
)
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.cli.progress_bar import ProgressBar
from pyetcd.client.errors import PermissionDenied
from pyetcd.explore import Span, readable
from pyetcd.explore.undoing import revisions_text
from pyetcd.explore.values import common_start, key_word
from pyetcd.server.archive.catalog import Catalog, described, read_catalogs
from pyetcd.server.archive.history import Gap, History
from pyetcd.server.archive.layout import timelines
from pyetcd.server.archive.lineage import left_out
from pyetcd.server.archive.objects import open_objects
from pyetcd.server.archive.skimming import Changes
from pyetcd.server.archive.times import shown
from pyetcd.server.archive.writes import HOWS, NOBODYS, Author

DAY_MS: Final = 86_400_000
LARGE_KEYS: Final = 10
SERIES_PAUSE_MS: Final = 5000  # deletions that follow each other more quickly count as one, as from a script


def log(call: Invocation) -> None:
    settings = Settings(call)
    prefix, since_ms, form = prefix_argument(call), _since_ms(call), settings.format
    if form not in ("simple", "json"):
        raise Exit(BAD_FEATURE, f"{form} not supported as output format; use simple or json")
    if call.flags["by-user"].changed and not call.text("by-user"):
        raise Exit(BAD_ARGS, "--by-user must not be empty")
    bar = ProgressBar(0, in_bytes=True, label="reading the archive")
    listing = Listing(form == "json", call.on("deletions"), call.text("by-user"), bar)
    with closing(bar), reading(call, settings) as source:
        if not (source.reported or call.text("timeline")):  # a member reports only to root
            listing.only = _readable_part(call, settings, prefix)
        objects = open_objects(source.location, source.key_file, waits=True)
        [catalog] = read_catalogs(objects, source.timeline)
        since_ms = _last_day_ms(catalog) if since_ms is None else since_ms
        History(catalog, prefix, since_ms, listing.show, bar.reached).run()
        others = [] if call.text("timeline") else left_out(catalog, timelines(objects), since_ms)
    flush()
    for line in (*catalog.problems, *map(_omission, others)):
        print(f"Warning: {line}", file=sys.stderr)
    start = catalog.windows()[0].start
    is_cut = since_ms < start.unix_ms and start.revision > 1
    lacks_start = is_cut and (call.flags["since"].changed or bool(catalog.problems))
    if not (listing.count or listing.has_gap or lacks_start) and form == "simple":
        searched = f"Timeline {catalog.timeline.name}" if others else "The archive"
        emit(f"{searched} has no such changes since {shown(start.unix_ms if is_cut else since_ms)}.\n")
        flush()
    end = described(catalog.windows()[-1].end)
    print(f"This holds up to {end}. Later changes may not be archived yet.", file=sys.stderr)
    if form == "simple" and (note := users_note(listing.authors)):
        print(note, file=sys.stderr)
    if form == "simple" and listing.count:
        print(UNDO_HINT, file=sys.stderr)
        for series in listing.series.large:
            print(_undo_advice(series, call.args[0] if prefix else ""), file=sys.stderr)
    fail_if_restricted(listing.only is not None)
    if listing.has_gap:
        raise Exit(ERROR, "the list is incomplete, because the archive has a gap")
    if lacks_start:
        raise Exit(ERROR, f"the list is incomplete, because it can begin only after {described(start)}")


def _readable_part(call: Invocation, settings: Settings, prefix: bytes) -> list[Span] | None:
    """Return what the user may read under a prefix, or None for all of it. Only a part needs a quorum."""
    key, end = Span.of_prefix(prefix)
    with connected(call, settings=settings) as (client, _):
        try:
            client.range(key, end=end, count_only=True, serializable=True)
        except PermissionDenied:
            return readable(client, prefix)
    return None


def _omission(other: Catalog) -> str:
    runs = other.runs()
    return (
        f"this list leaves out the changes from {described(runs[0].start)} to {described(runs[-1].end)}; "
        f"list them with --timeline {other.timeline.name}"
    )


def _since_ms(call: Invocation) -> int | None:
    if not call.flags["since"].changed:
        return None
    return time_flag(call, "since", begins_period=True)


def _last_day_ms(catalog: Catalog) -> int:
    runs = catalog.runs()
    return runs[-1].end.unix_ms - DAY_MS if runs else 0


@dataclass(slots=True)
class Series:
    """Deletions of one user that follow each other quickly. `last_ms` is the time of the last one."""

    user: str
    last_ms: int = 0
    keys: int = 0
    revisions: list[int] = field(default_factory=list)


class SeriesFinder:
    """Collects the `large` series. A deletion that is large by itself belongs to none."""

    def __init__(self) -> None:
        self.large: list[Series] = []
        self._latest: dict[str, Series] = {}

    def add(self, changes: Changes) -> None:
        count, (user, how), (_, revision, unix_ms) = len(changes.deleted), changes.author, changes.moment
        if not 0 < count < LARGE_KEYS or how in NOBODYS:
            return
        series = self._latest.get(user)
        if series is None or abs(unix_ms - series.last_ms) > SERIES_PAUSE_MS:
            series = self._latest[user] = Series(user)
        if series.keys < LARGE_KEYS <= series.keys + count:
            self.large.append(series)
        series.last_ms, series.keys = unix_ms, series.keys + count
        series.revisions.append(revision)


def _undo_advice(series: Series, prefix: str) -> str:
    who = f" by {name_text(series.user)}" if series.user else ""
    flag = f" --prefix={shlex.quote(prefix)}" if prefix else ""
    command = f"etcdctl undo {revisions_text(series.revisions)}{flag} --dry-run"
    return f"To take back a series{who} that deleted {keys_counted(series.keys)}, begin with: {command}"


class Listing:
    def __init__(self, as_json: bool, only_deletions: bool, only_user: str, bar: ProgressBar) -> None:
        self.count = 0
        self.has_gap = False
        self.authors: set[Author] = set()
        self.series = SeriesFinder()
        self.only: list[Span] | None = None  # what the user may read, if that is not all
        self._bar = bar
        self._shares_terminal = bar.is_shown and sys.stdout.isatty()
        self._json = JsonPrinter("json", False) if as_json else None
        self._only_deletions = only_deletions
        self._only_user = only_user
        self._series_keys = 0
        self._series_ms = 0  # the time of its last deletion
        self._before_series = 0  # a revision

    def show(self, item: Changes | Gap) -> None:
        if self._shares_terminal:
            self._bar.clear()
        if isinstance(item, Gap):
            self.has_gap = True
            self._show_gap(item)
        elif self._only_user in ("", item.author.user):
            self._show_changes(item._replace(put=self._seen(item.put), deleted=self._seen(item.deleted)))
        if self._shares_terminal:
            flush()

    def _seen(self, keys: list[bytes]) -> list[bytes]:
        only = self.only
        return keys if only is None else [key for key in keys if any(span.holds(key) for span in only)]

    def _show_changes(self, item: Changes) -> None:
        before = self._before_large_deletion(item)
        if not item.deleted and (self._only_deletions or not item.put):
            return
        author, (_, revision, unix_ms) = item.author, item.moment
        times = time_fields(item.earliest_ms, unix_ms)
        self.count += 1
        self.authors.add(author)
        if self._json:
            mark = {"large_deletion_after_revision": before} if before else {}
            keys = {"put": item.put, "deleted": item.deleted}
            self._json.show({"revision": revision, **times, **author_fields(author), **keys, **mark})
        else:
            self.series.add(item)
            kinds = (("put", item.put), ("delete", item.deleted))
            text = ", ".join(f"{verb} {_named(keys)}" for verb, keys in kinds if keys)
            warning = f"  <- LARGE DELETION; the revision before it is {before}" if before else ""
            who = f"by {name_text(author.user)}" if author.user else ""
            how = "" if author.how in ("put", "delete") else f"  ({HOWS[author.how]})"
            head = times["time"], doubt_text(item.earliest_ms, unix_ms), f"revision {revision}", who
            emit(f"{'  '.join(filter(None, head))}  {text}{how}{warning}\n")

    def _show_gap(self, gap: Gap) -> None:
        if self._json:
            self._json.show({"gap_after_revision": gap.start.revision, "time": shown(gap.start.unix_ms)})
        else:
            end = f" up to {described(gap.end)}" if gap.end else ""
            emit(f"gap: the archive lacks the changes after {described(gap.start)}{end}\n")

    def _before_large_deletion(self, changes: Changes) -> int:
        """Return the revision before a large deletion, or a series that has just become one. Otherwise 0."""
        count, moment = len(changes.deleted), changes.moment
        if not count:
            return 0
        if count >= LARGE_KEYS or abs(moment.unix_ms - self._series_ms) > SERIES_PAUSE_MS:
            self._series_keys, self._before_series = 0, moment.revision - 1
        self._series_keys, self._series_ms = self._series_keys + count, moment.unix_ms
        return self._before_series if self._series_keys - count < LARGE_KEYS <= self._series_keys else 0


def _named(keys: list[bytes]) -> str:
    if len(keys) == 1:
        return key_word(keys[0])
    shared = common_start(keys)
    return keys_counted(len(keys)) + (f" under {key_word(shared)}" if shared else "")
