"""Lays out `top` for a screen of any size, dropping the least important lines and columns first.

This module does no I/O. Unknown values appear as `-`. Untrusted text, such as names and keys, is escaped.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.base import gotext
from pyetcd.base.gotext import decimal_size
from pyetcd.cli.screen import BAD, PLAIN, STRONG, TITLE, Line
from pyetcd.cli.table import columns_of
from pyetcd.explore.metrics import PUTS
from pyetcd.explore.observing.connections import heavy_connections
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.explore.observing.overview import overview_of
from pyetcd.tools.doctor.checks.surroundings import expiry_severity
from pyetcd.tools.doctor.checks.wording import DAY, expiring
from pyetcd.tools.doctor.costly_facts import unhashed
from pyetcd.tools.doctor.judging import judge

Cells = dict[str, str]  # by the title of their column
Hottest = tuple[list[tuple[bytes, float]], float]  # changes per second: by prefix, in total

UNKNOWN = "-"
GAP = "  "
TEXTS = ("NAME", "ENDPOINT", "ROLE")
NUMBERS = ("READ", "PUTS/S", "READS/S", "FSYNC", "DB", "IN USE", "QUOTA", "BEHIND", "VERSION")
LEAST_FIRST = ("VERSION", "BEHIND", "IN USE", "FSYNC", "QUOTA", "ENDPOINT", "READS/S", "PUTS/S", "DB", "READ")
HOT_TITLES = ("HOTTEST PREFIXES", "CHANGES/S", "SHARE")
HEAVY_TITLES = (
    "HEAVIEST CONNECTIONS",
    "USER",
    "PREFIX",
    "MEMBER",
    "IN/S",
    "OUT/S",
    "REQUESTS",
    "RESPONSES",
    "WAITING",
    "QUEUED",
)
HEAVY_LEAST_FIRST = ("QUEUED", "OUT/S", "IN/S", "MEMBER", "RESPONSES", "REQUESTS", "USER", "PREFIX")
NAME_COLUMNS = 40  # at most, for a user and for the prefixes
HEAVY_ROWS = 5  # besides the connections that wait
LEFT_ALIGNED = {*TEXTS, HOT_TITLES[0], *HEAVY_TITLES[:4]}
CERT = "CERT"  # a column only if a member reports its certificates


class ClusterView:
    """The state of a cluster as sampled at the time `clock`."""

    def __init__(
        self, observed: Observed, hottest: Hottest | None, clock: str, *, note: str, of_all: bool
    ) -> None:
        """`note` is shown if `hottest` is None. With `of_all` the rows are members, otherwise endpoints."""
        self._observed = observed
        self._seen = observed.members if of_all else observed.endpoints
        self._hottest = hottest
        self._clock = clock
        self._note = note
        self._revision = max((each.status.revision for each in self._seen if each.status), default=0)

    def lines(self, columns: int, rows: int) -> list[Line]:
        """Return at most `rows` lines, each at most `columns` wide."""
        shown = [*self._head(), (PLAIN, ""), *self._endpoints(columns), *self._not_asked()]
        for section in self._heavy(columns), self._hot(columns):
            room = rows - len(shown) - 1
            if section and room > 1:
                shown += [(PLAIN, ""), *section[:room]]
        if len(shown) > rows:
            shown = [line for line in shown if line[1]]
        if len(shown) > rows:
            shown = [*shown[: rows - 1], (PLAIN, f"… {len(shown) - rows + 1} more lines")][:rows]
        return [(style, cut(text, columns)) for style, text in shown]

    def _head(self) -> list[Line]:
        title = f"etcdctl top{GAP}{self._clock}"
        count = sum(each.status is not None for each in self._seen)
        answering = f"{count} of {len(self._seen)} endpoints answer"
        if not any(each.status for each in self._observed.members):
            return [(STRONG, GAP.join([title, answering]))]
        found, report = overview_of(self._observed), judge(unhashed(self._observed))
        leader = f"leader {self._observed.name_of(found.leader)}" if found.leader else "no leader"
        facts = [title, leader, answering, f"term {found.term}", f"cluster {found.cluster_id:x}"]
        rates = [
            f"revision {found.revision}",
            f"{_rate(self._revisions_per_second())} revisions/s",
            f"{_rate(found.puts_per_second)} puts/s",
            f"{_rate(found.reads_per_second)} reads/s",
        ]
        problems = [each for each in report.findings if each.check not in ("alarms", "certificates")]
        return [
            (STRONG, GAP.join(facts)),
            (PLAIN, GAP.join(rates)),
            *((BAD, f"alarm: {_escaped(alarm)}") for alarm in found.alarms),
            *self._expiring(),
            *((BAD, _escaped(each.summary)) for each in problems),
            (STRONG if report.findings else PLAIN, _escaped(f"{report.state}: {report.verdict}")),
        ]

    def _expiring(self) -> list[Line]:
        """Return a line for each certificate near its end. Members that report the same share one."""
        near: dict[tuple[str, str], list[str]] = {}
        for each in self._seen:
            for of, left in _certificates_left(each).items():
                if expiry_severity(left, each.metrics.certificate_lifetime(of)):
                    whose = f"in --{of} of" if of.endswith("-file") else f"of {of} connected to"
                    near.setdefault((_escaped(whose), expiring(left)), []).append(each.name)
        return [(BAD, f"a certificate {whose} {', '.join(at)} {when}") for (whose, when), at in near.items()]

    def _revisions_per_second(self) -> float | None:
        """Return the revision rate of the endpoint with the highest revision."""
        for each in self._seen:
            if each.first.status and each.status and each.status.revision == self._revision:
                return each.per_second(self._revision - each.first.status.revision)
        return None

    def _endpoints(self, columns: int) -> list[Line]:
        rows = [self._cells(each) for each in self._seen]
        optional = [CERT] if any(cells.get(CERT, UNKNOWN) != UNKNOWN for cells in rows) else []
        titles = _fitting([*TEXTS, *NUMBERS, *optional], (CERT, *LEAST_FIRST), rows, columns)
        widths = {title: _width(title, rows) for title in titles}
        lines = [(TITLE, _aligned({title: title for title in titles}, widths))]
        for each, cells in zip(self._seen, rows, strict=True):
            if each.status is None:
                known = {title: width for title, width in widths.items() if title in cells}
                why = f"no status: {each.last.error}" if each.last.error else "waiting for an answer"
                style = BAD
                if not each.endpoint and self._observed.presence(each) == "up":
                    style, why = PLAIN, "up, but out of reach from here"
                lines.append((style, GAP.join([_aligned(cells, known), _escaped(why)])))
            else:
                style = STRONG if each.role == "leader" else PLAIN
                lines.append((BAD if each.hang else style, _aligned(cells, widths)))
        return lines

    def _cells(self, each: Seen) -> Cells:
        """Return an endpoint's cells by column title. An unreachable one has only NAME and ENDPOINT."""
        endpoint = each.endpoint or next(iter(each.member.client_urls), UNKNOWN)
        who = {"NAME": UNKNOWN if each.member.name == endpoint else each.name, "ENDPOINT": _escaped(endpoint)}
        if (status := each.status) is None:
            return who
        own = [left for of, left in _certificates_left(each).items() if of.endswith("-file")]
        return who | {
            "ROLE": f"{each.role}, disk hangs" if each.hang else each.role,
            "READ": _milliseconds(each.last.read_seconds),
            "PUTS/S": _rate(each.rate(PUTS)),
            "READS/S": _rate(each.reads_per_second),
            "FSYNC": _milliseconds(each.fsync_seconds),
            "DB": decimal_size(status.db_size),
            "IN USE": _percent(status.db_size_in_use, status.db_size),
            "QUOTA": _percent(status.db_size, each.quota),
            "BEHIND": str(self._revision - status.revision),
            "VERSION": _escaped(status.version),
            CERT: f"{max(0, min(own)) // DAY:.0f}d" if own else UNKNOWN,
        }

    def _not_asked(self) -> list[Line]:
        """Return a line for each member that is not among the endpoints."""
        asked = [each.member for each in self._seen]
        others = [each.name for each in self._observed.members if each.member not in asked]
        return [(PLAIN, f"{name} is not asked; --cluster asks all members") for name in others]

    def _heavy(self, columns: int) -> list[Line]:
        found = [(one, each.name) for each in self._seen for one in heavy_connections(each)]
        found.sort(key=lambda pair: -pair[0].weight)
        found = [pair for rank, pair in enumerate(found) if rank < HEAVY_ROWS or pair[0].waits]
        rows = []
        for one, member in found:
            names = one.names.get("user", ""), " ".join(one.prefixes)
            who = _escaped(one.address), *(cut(_escaped(name), NAME_COLUMNS) or UNKNOWN for name in names)
            sizes = map(_size, (one.received_rate, one.sent_rate, one.request_bytes, one.response_bytes))
            waits = str(one.waiting_requests), _size(one.queued_write_bytes)
            rows.append(dict(zip(HEAVY_TITLES, (*who, member, *sizes, *waits), strict=True)))
        empty = [title for title in ("USER", "PREFIX") if all(cells[title] == UNKNOWN for cells in rows)]
        titles = [title for title in HEAVY_TITLES if title not in empty]
        titles = _fitting(titles, HEAVY_LEAST_FIRST, rows, columns)
        return _table(rows, {title: _width(title, rows) for title in titles}) if rows else []

    def _hot(self, columns: int) -> list[Line]:
        if self._hottest is None:
            return [(TITLE, HOT_TITLES[0]), (PLAIN, _escaped(self._note))] if self._note else []
        hottest, total = self._hottest
        rates = [(_prefix(prefix), _rate(rate), _percent(rate, total)) for prefix, rate in hottest]
        rows = [dict(zip(HOT_TITLES, row, strict=True)) for row in rates]
        widths = {title: _width(title, rows) for title in HOT_TITLES}
        others = sum(widths[title] + len(GAP) for title in HOT_TITLES[1:])
        widths[HOT_TITLES[0]] = max(min(widths[HOT_TITLES[0]], columns - others), 1)
        return _table(rows, widths)


def _certificates_left(each: Seen) -> dict[str, float]:
    """Return the seconds until an endpoint's certificates expire."""
    return {of: end - each.metrics.at for of, end in each.metrics.certificate_ends().items()}


def _table(rows: list[Cells], widths: dict[str, int]) -> list[Line]:
    titles = (TITLE, _aligned({title: title for title in widths}, widths))
    return [titles, *((PLAIN, _aligned(cells, widths)) for cells in rows)]


def _fitting(titles: list[str], least_first: Sequence[str], rows: list[Cells], columns: int) -> list[str]:
    """Return the titles of the columns that fit."""
    for dropped in ("", *least_first):
        titles = [title for title in titles if title != dropped]
        need = sum(_width(title, rows) for title in titles)
        if need + len(GAP) * (len(titles) - 1) <= columns:
            break
    return titles


def _width(title: str, rows: list[Cells]) -> int:
    return max(columns_of(cells.get(title, "")) for cells in [*rows, {title: title}])


def _aligned(cells: Cells, widths: dict[str, int]) -> str:
    parts = []
    for title, width in widths.items():
        text = cut(cells.get(title, ""), width)
        space = " " * (width - columns_of(text))
        parts.append(text + space if title in LEFT_ALIGNED else space + text)
    return GAP.join(parts)


def cut(text: str, columns: int) -> str:
    """Truncate the text to a width of `columns`."""
    if columns_of(text) <= columns:
        return text
    while columns_of(text) > columns:
        text = text[: max(columns, 0)] if len(text) > columns else text[:-1]
    return text


def _prefix(prefix: bytes) -> str:
    return _escaped(prefix.decode("utf-8", "surrogateescape")) or '""'


def _escaped(text: str) -> str:
    return text if text.isprintable() else gotext.quote(text)


def _rate(rate: float | None) -> str:
    if rate is None:
        return UNKNOWN
    return f"{rate:.1f}" if rate < 100 else f"{rate:.0f}"


def _size(count: float | None) -> str:
    return UNKNOWN if count is None else decimal_size(int(count))


def _milliseconds(seconds: float | None) -> str:
    return UNKNOWN if seconds is None else f"{seconds * 1000:.1f}ms"


def _percent(part: float, whole: float) -> str:
    return f"{part / whole:.0%}" if whole else UNKNOWN
