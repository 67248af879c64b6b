"""Works out which moments an archive can restore, and what a restore must read.

A week has about 60,000 segments, so the catalog lists their names and reads only a few headers. Within a run,
entries and times ascend, and a binary search finds any of them. A segment found damaged counts as absent.
That makes a gap only if no later segment repeats its entries. A cold object is left out in the same way, but
is no damage.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import dropwhile, groupby, pairwise, takewhile
from typing import NamedTuple

from pyetcd.server.archive.batches import AppliedEntries, Moment
from pyetcd.server.archive.errors import ArchiveError, Cold, Damaged, Unreadable, Unusable
from pyetcd.server.archive.layout import (
    TIMELINE_NAME,
    Base,
    Origin,
    SegmentHeader,
    Timeline,
    number_in,
    segment_numbers,
    timelines,
)
from pyetcd.server.archive.logins import has_writes
from pyetcd.server.archive.objects import Objects
from pyetcd.server.archive.times import shown


class Run(NamedTuple):
    """Consecutive segments in which no entry is missing, and time neither goes back nor skips.

    If the times of all its entries are unknown, its start is later than its end.
    """

    numbers: range
    start: Moment
    end: Moment


class Window(NamedTuple):
    """Moments that can all be restored: a base, and the runs that follow it without a gap."""

    catalog: Catalog
    bases: list[Base]
    runs: list[Run]

    @property
    def start(self) -> Moment:
        return self.bases[0].moment

    @property
    def end(self) -> Moment:
        end = self.start
        for run in self.runs:
            if run.end.entry >= end.entry:
                end = run.end
        return end


class RestorePoint(NamedTuple):
    """The last state in a window that is beyond neither `entry` nor `revision`."""

    window: Window
    entry: int
    revision: int

    def base(self) -> Base:
        """Return the last base that is not beyond this state."""
        for base in reversed(self.window.bases):
            if base.moment.entry <= self.entry and base.moment.revision <= self.revision:
                return base
        return self.window.bases[0]


def described(moment: Moment) -> str:
    return f"revision {moment.revision} at {shown(moment.unix_ms)}"


class Catalog:
    """The contents of one timeline. Reads note `damage` and `cold` objects, and `windows` omits them."""

    def __init__(self, timeline: Timeline) -> None:
        self.timeline = timeline
        self.damage: list[str] = []
        self.cold: dict[str, str] = {}  # the store's refusals, by the object's or the base's name
        self.base_sizes = timeline.base_sizes()  # first, so that the listed log reaches every listed base
        self.log_sizes = timeline.log_sizes()
        self.numbers = segment_numbers(self.log_sizes)
        self.bases: list[Base] = []
        self._headers: dict[int, SegmentHeader] = {}
        self._known_runs: list[Run] | None = None
        self.descriptions = sorted(name for name in self.base_sizes if name.endswith(".base"))
        for name in self.descriptions:
            try:
                self.bases.append(timeline.complete_base(name, self.base_sizes))
            except Unusable as error:
                self._note(name, error)

    @property
    def problems(self) -> list[str]:
        """A line for each object that was found damaged or cold."""
        return [*self.damage, *self.cold.values()]

    @property
    def sizes(self) -> dict[str, int]:
        return self.base_sizes | self.log_sizes

    def segment_bytes(self, number: int) -> int:
        return self.log_sizes[self.timeline.segment_name(number)]

    def origin(self) -> Origin:
        """Return how the timeline began, according to its last sound segment."""
        runs = self.runs()
        if not runs:
            return Origin.parse("")
        last = self.header(runs[-1].numbers[-1])
        return Origin.parse(last.origin)

    @contextmanager
    def noting_problems(self, what: Base | int) -> Iterator[None]:
        """Drop a base, or the segment with a number, if the block raises Unusable."""
        try:
            yield
        except Unusable as error:
            if isinstance(what, Base):
                self.bases.remove(what)
                self._note(what.name, error)
            else:
                self._drop_segment(what, error)
            raise

    def _note(self, name: str, error: Unusable) -> None:
        if isinstance(error, Cold):
            self.cold[name] = str(error)
        else:
            self.damage.append(str(error))

    def _drop_segment(self, number: int, error: Unusable) -> None:
        """Drop a segment. With the second cold one in a row, drop all up to the next base without a request.

        A lifecycle rule moves thousands of segments, and a replay could reach none of those after them.
        """
        end = number + 1
        if isinstance(error, Cold) and self.timeline.segment_name(number - 1) in self.cold:
            later_bases = (each for each in map(number_in, self.descriptions) if each >= number)
            end = max(end, next(later_bases, self.numbers[-1]))
        del self.numbers[bisect_left(self.numbers, number) : bisect_left(self.numbers, end)]
        self._known_runs = None
        self._note(self.timeline.segment_name(number), error)

    def header(self, number: int) -> SegmentHeader:
        if number not in self._headers:
            with self.noting_problems(number):
                self._headers[number] = self.timeline.header(number)
        return self._headers[number]

    def segment(self, number: int) -> tuple[SegmentHeader, list[AppliedEntries]]:
        with self.noting_problems(number):
            return self.timeline.segment(number)

    def database(self, base: Base) -> Iterator[bytes]:
        with self.noting_problems(base):
            yield from self.timeline.database(base)

    def is_sound(self, base: Base) -> bool:
        """Read a base in full, and return whether it is undamaged. Raises Cold."""
        try:
            return sum(map(len, self.database(base))) == base.size
        except Damaged:
            return False

    def runs(self) -> list[Run]:
        """Return the runs in log order. The search starts again whenever it meets an unusable segment."""
        while self._known_runs is None:
            with suppress(Unusable):
                self._known_runs = list(self._find_runs())
        return list(self._known_runs)

    def _find_runs(self) -> Iterator[Run]:
        # Consecutive numbers have the same distance from their positions in the list.
        for _, group in groupby(enumerate(self.numbers), lambda pair: pair[1] - pair[0]):
            numbers = [number for _, number in group]
            while numbers:
                first = self.header(numbers[0])
                count = bisect_right(numbers, first.run, lo=1, key=lambda number: self.header(number).run)
                last = self.header(numbers[count - 1])
                yield Run(range(first.number, last.number + 1), first.start, last.end)
                del numbers[:count]

    def may_go_beyond(self, window: Window) -> bool:
        """Return whether the log has later entries, or an unusable last segment that may have had some."""
        if self.numbers[-1:] != segment_numbers(self.log_sizes)[-1:]:
            return True
        return any(run.end.entry > window.end.entry for run in self.runs())

    def windows(self) -> list[Window]:
        """Return the windows in log order. Between two of them lies a gap."""
        runs = self.runs()
        windows: list[Window] = []
        # If two members copy at once, the base with the later name may have the earlier state.
        for base in sorted(self.bases, key=lambda base: base.moment.entry):
            if runs and base.origin != self.header(runs[0].numbers[0]).origin:
                continue  # it is left from an earlier timeline of this name
            if windows and windows[-1].start.entry <= base.moment.entry <= windows[-1].end.entry:
                windows[-1].bases.append(base)
                continue
            window = Window(self, [base], [])
            for run in runs:
                is_needed = run.numbers[-1] >= base.segment and run.end.entry >= base.moment.entry
                if is_needed and run.start.entry <= window.end.entry:
                    window.runs.append(run)
            windows.append(window)
        return windows


def read_catalogs(objects: Objects, only: str = "", unreadable: list[str] | None = None) -> list[Catalog]:
    """Return the catalogs of all timelines, or of the one that `only` names.

    With a list for their errors, it leaves out the timelines that need another key or a later release.
    """
    found = _with_bases(objects, only) or timelines(objects)
    names = ", ".join(timeline.name for timeline in found)
    chosen = [timeline for timeline in found if only in ("", timeline.name)]
    if found and not chosen:
        raise ArchiveError(f'the archive has no timeline "{only}", only {names}')
    catalogs: list[Catalog] = []
    errors: list[str] = []
    for timeline in chosen:
        try:
            catalog = Catalog(timeline)
            catalog.runs()
            catalogs.append(catalog)
        except Unreadable as error:
            errors.append(str(error))
    if errors and not catalogs:
        raise Unreadable(errors[0])
    if unreadable is not None:
        unreadable += errors
    elif errors:
        raise Unreadable(f"{errors[0]}; or choose another timeline with --timeline: {names}")
    catalogs = [catalog for catalog in catalogs if catalog.log_sizes or catalog.base_sizes]
    if not catalogs:
        raise ArchiveError("there is no archive at this location; give the value of the members' --archive")
    return catalogs


def _with_bases(objects: Objects, name: str) -> list[Timeline]:
    """Return the named timeline if it has bases. That saves a listing, which a foreign name may fail."""
    timeline = Timeline(objects, name)
    return [timeline] if TIMELINE_NAME.fullmatch(name) and timeline.base_sizes() else []


def find(
    catalogs: Sequence[Catalog], revision: int | None = None, unix_ms: int | None = None
) -> RestorePoint:
    """Find a revision, a time, or else the newest state. A refusal also names the unusable objects."""
    while True:
        try:
            return _find(catalogs, revision, unix_ms)
        except Unusable:
            continue  # the catalog has dropped the object
        except ArchiveError as error:
            problems = [line for catalog in catalogs for line in catalog.problems]
            raise ArchiveError("\n".join([str(error), *problems])) from None


def _find(catalogs: Sequence[Catalog], revision: int | None, unix_ms: int | None) -> RestorePoint:
    windows = [window for catalog in catalogs for window in catalog.windows()]
    if not windows:
        raise ArchiveError("the archive has no complete base, so nothing can be restored")
    if revision is not None:
        return _find_revision(windows, revision)
    if unix_ms is not None:
        return _find_time(windows, unix_ms)
    return _find_newest(catalogs, windows)


def _find_revision(windows: Sequence[Window], revision: int) -> RestorePoint:
    wanted = f"revision {revision}"
    holding = [each for each in windows if each.start.revision <= revision <= each.end.revision]
    targets = [RestorePoint(each, each.end.entry, revision) for each in _last_of_each_timeline(holding)]
    if not targets:
        raise _out_of_range_error(windows, wanted, lambda moment: moment.revision - revision)
    return _only_target(targets, wanted)


def _find_time(windows: Sequence[Window], unix_ms: int) -> RestorePoint:
    wanted = shown(unix_ms)
    _refuse_between_runs(windows, unix_ms)  # even if a clock that was set back has passed it again
    targets = [target for window in windows for target in _at_time(window, unix_ms)]
    if not targets:
        raise _out_of_range_error(windows, wanted, lambda moment: moment.unix_ms - unix_ms)
    target = _only_target(targets, wanted)
    _refuse_doubt(target, unix_ms)
    return target


def _find_newest(catalogs: Sequence[Catalog], windows: Sequence[Window]) -> RestorePoint:
    targets = []
    for window in _last_of_each_timeline(windows):
        if window.catalog.may_go_beyond(window):
            newest = described(window.end)
            raise ArchiveError(f"the archive's end cannot be restored; the nearest moment is {newest}")
        targets.append(RestorePoint(window, window.end.entry, window.end.revision))
    _refuse_later_changes(catalogs, windows)
    return _only_target(targets, "a newest state")


def _only_target(targets: Sequence[RestorePoint], wanted: str) -> RestorePoint:
    """Return the one target. If there are several, raise an ArchiveError that says how to choose."""
    if len({target.window.catalog for target in targets}) > 1:
        listed = _format_windows([target.window for target in targets])
        raise ArchiveError(f"several timelines have {wanted}; choose one with --timeline:{listed}")
    if len(targets) > 1:
        revisions = " and ".join(str(target.revision) for target in targets)
        raise ArchiveError(
            f"a clock was set back, so {wanted} occurred more than once, at revisions {revisions}; "
            "choose one with --to-revision"
        )
    return targets[0]


def _refuse_later_changes(catalogs: Sequence[Catalog], windows: Sequence[Window]) -> None:
    """Raise ArchiveError if the newest changes are in a timeline that has lost its bases.

    Otherwise the end of an older timeline would pass for the newest state.
    """
    end_ms = max(window.end.unix_ms for window in windows)
    for catalog in set(catalogs).difference(window.catalog for window in windows):
        if any(run.end.unix_ms > end_ms and run.end.revision > run.start.revision for run in catalog.runs()):
            raise ArchiveError(
                f"timeline {catalog.timeline.name} has the newest changes, but no complete base; "
                f"choose an older one with --timeline:{_format_windows(windows)}"
            )


def _last_of_each_timeline(windows: Sequence[Window]) -> list[Window]:
    return list({window.catalog: window for window in windows}.values())


def _at_time(window: Window, unix_ms: int) -> list[RestorePoint]:
    """Return the states that were current at a time. There are several if a clock passed it repeatedly."""
    catalog = window.catalog
    moments = []
    if unix_ms == window.start.unix_ms:
        moments.append(window.start)
    previous = window.start
    last_number = window.bases[0].segment
    for run in window.runs:
        if previous.unix_ms < unix_ms < run.start.unix_ms:
            if catalog.header(run.numbers[0]).run <= last_number:  # the lost segments in between were empty
                moments.append(previous)
        elif run.start.unix_ms <= unix_ms <= run.end.unix_ms:
            moment = _last_moment_until(catalog, run, unix_ms)
            if run is not window.runs[0]:
                moments.append(moment)
            elif unix_ms >= window.start.unix_ms:
                moments = [max(window.start, moment)]
        previous = run.end
        last_number = run.numbers[-1]
    states = {(moment.entry, moment.revision) for moment in moments if moment.entry >= window.start.entry}
    return [RestorePoint(window, entry, revision) for entry, revision in sorted(states)]


def _last_moment_until(catalog: Catalog, run: Run, unix_ms: int) -> Moment:
    """Return a run's last moment at or before a time, which must lie within the run."""
    count = bisect_left(run.numbers, unix_ms + 1, key=lambda number: catalog.header(number).start.unix_ms)
    segment, batches = catalog.segment(run.numbers[count - 1])
    passed = [batch.end for batch in batches if batch.end.unix_ms <= unix_ms]
    return max([segment.start, *passed])


class _Doubt(NamedTuple):
    """What the archive knows about the writes around a time."""

    before: Moment  # the last moment without a write that was requested after the time
    after: Moment | None  # the end of the later writes that may have been acknowledged before it
    is_open: bool  # the segments end before anything rules out more such writes


def _doubt_around(target: RestorePoint, unix_ms: int) -> _Doubt:
    """Read on from a time until the segments prove that no further write was acknowledged before it."""
    window = target.window
    before = window.start
    after = None
    is_open = False
    for segment, batches in _segments_from(window, unix_ms):
        if segment.start.entry <= target.entry and segment.start.unix_ms <= unix_ms:
            before = max(before, segment.start)
        for batch in batches:
            is_open = batch.earliest_ms < unix_ms <= batch.unix_ms
            if batch.entry <= target.entry:
                before = max(before, batch.end)
            elif batch.earliest_ms >= unix_ms:
                break
            elif has_writes(batch):
                after = batch.end
        # Only a linearizable read moves a segment's end beyond its last batch.
        last_ms = batches[-1].unix_ms if batches else segment.start.unix_ms
        is_confirmed = segment.end.unix_ms > last_ms
        if is_confirmed or any(batch.earliest_ms >= unix_ms for batch in batches):
            return _Doubt(before, after, is_open=False)
    return _Doubt(before, after, is_open)


def _refuse_doubt(target: RestorePoint, unix_ms: int) -> None:
    """Raise ArchiveError if a write after the target may have been acknowledged before a time."""
    window = target.window
    before, after, is_open = _doubt_around(target, unix_ms)
    if is_open:
        later = (each.start for each in window.catalog.windows() if each.start.entry > window.end.entry)
        after = next(later, window.end)
        later_choice = (
            f"the archive may lack writes that were acknowledged after revision {window.end.revision}"
        )
    elif after:
        later_choice = (
            f"--to-revision {after.revision} has every write that was acknowledged before it, "
            "but may have later ones too"
        )
    else:
        return
    raise ArchiveError(
        f"the state at {shown(unix_ms)} is unknown, because the member that archived it cannot tell when the "
        f"next changes were acknowledged; the nearest moments are {described(before)} and "
        f"{described(after)}; to undo a mistake, take --to-revision {before.revision}, which has no write "
        f"that was requested after that time; {later_choice}"
    )


def _segments_from(window: Window, unix_ms: int) -> Iterator[tuple[SegmentHeader, list[AppliedEntries]]]:
    """Yield the segments that end at or after a time, from the run that has it until a clock goes back."""
    catalog = window.catalog
    runs = dropwhile(lambda run: not run.start.unix_ms <= unix_ms <= run.end.unix_ms, window.runs)
    for run in takewhile(lambda run: run.end.unix_ms >= unix_ms, runs):
        first = bisect_left(run.numbers, unix_ms, key=lambda at: catalog.header(at).end.unix_ms)
        yield from map(catalog.segment, run.numbers[first:])


def _refuse_between_runs(windows: Sequence[Window], unix_ms: int) -> None:
    """Raise ArchiveError if a time lies between two runs of a window.

    Earlier releases began a run where they had lost the times of entries.
    """
    for window in windows:
        timed = [run for run in window.runs[:-1] if run.start.unix_ms <= run.end.unix_ms]
        for before, after in pairwise(timed + window.runs[-1:]):
            is_between = before.end.unix_ms < unix_ms < after.start.unix_ms
            if is_between and window.catalog.header(after.numbers[0]).run > before.numbers[-1]:
                _, batches = window.catalog.segment(after.numbers[0])
                passed = (batch.end for batch in batches if batch.end.unix_ms <= after.start.unix_ms)
                resumed = max(passed, default=after.start)._replace(unix_ms=after.start.unix_ms)
                raise ArchiveError(
                    f"the state at {shown(unix_ms)} is unknown, because the member that archived the next "
                    "changes had restarted or fallen behind; "
                    f"the nearest moments are {described(before.end)} and {described(resumed)}, "
                    "and every revision between them can be restored"
                )


def _out_of_range_error(
    windows: Sequence[Window], wanted: str, distance: Callable[[Moment], int]
) -> ArchiveError:
    """Build the error for a moment that no window has. `distance` is negative for moments before it."""
    before = [window.end for window in windows if distance(window.end) < 0]
    after = [window.start for window in windows if distance(window.start) > 0]
    if before and after:
        nearest = f"{described(max(before, key=distance))} and {described(min(after, key=distance))}"
        return ArchiveError(f"{wanted} lies in a gap of the archive; the nearest moments are {nearest}")
    advice = (
        ""
        if after
        else "\na running cluster adds its latest changes within --archive-interval; try again then"
    )
    return ArchiveError(f"{wanted} is outside the archive's window:{_format_windows(windows)}{advice}")


def _format_windows(windows: Sequence[Window]) -> str:
    return "".join(
        f"\n  {each.catalog.timeline.name}: from {described(each.start)} to {described(each.end)}"
        for each in windows
    )
