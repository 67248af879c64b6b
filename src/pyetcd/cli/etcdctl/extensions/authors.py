"""Asks the archive who made the changes that `get --history` and the page show."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive_source import catalogs_reaching, continued_timeline, reading
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import Exit
from pyetcd.explore import Refused
from pyetcd.explore.values import key_word
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.times import shown
from pyetcd.server.archive.writes import HOWS, NOBODYS, Author, Authors

DOUBT_MS: Final = 5000
UNDO_HINT: Final = "To take a change back, run: etcdctl undo REVISION"


def name_text(user: str) -> str:
    return key_word(user.encode())


def author_text(author: Author) -> str:
    return f"by {name_text(author.user)} ({HOWS[author.how]})" if author.user else f"({HOWS[author.how]})"


def users_note(authors: set[Author]) -> str:
    """Say how to get users, if authentication was off for all."""
    if {each.user for each in authors if each.how not in NOBODYS} != {""}:
        return ""
    return "These changes name no user. They do once authentication is on; see `etcdctl auth enable`."


class Lookups:
    """Describes changes, if the archive can be read. It never fails: `note` says what is missing."""

    def __init__(
        self,
        call: Invocation,
        settings: Settings,
        *,
        doubts_timeline: bool = False,
        awaited_revision: int = 0,
    ) -> None:
        """Pass `doubts_timeline` if --timeline may name one in which the revisions mean other changes.

        It waits only for an `awaited_revision` that is yet to be archived.
        """
        self._authors: Authors | None = None
        self._trouble = ""
        self._has_unknown = False
        self._found: set[Author] = set()
        with self._noting_trouble(), reading(call, settings, waits=False) as source:
            if doubts_timeline and continued_timeline(settings) != source.timeline:
                raise Refused(f"no member says that timeline {source.timeline} is this cluster's")
            [catalog] = catalogs_reaching(source, settings, revision=awaited_revision, waits=False)
            self._authors = Authors(catalog)

    @contextmanager
    def _noting_trouble(self) -> Iterator[None]:
        try:
            yield
        except (Exit, ArchiveError, Refused) as error:
            self._authors = None
            self._trouble = str(error.message if isinstance(error, Exit) else error).partition("\n")[0]

    @property
    def is_open(self) -> bool:
        return self._authors is not None

    @property
    def note(self) -> str:
        if self._trouble:
            return f"Only an archive (etcd --archive) tells who made each change, and when: {self._trouble}"
        if self._has_unknown:
            return "An unknown author is not archived yet, no longer, or shown only by `etcdctl archive log`."
        return users_note(self._found)

    def of(self, revision: int, key: bytes, value: bytes | None) -> dict[str, str]:
        """Return a change's times, `user` and `how` as far as they are known, and a `text` for people."""
        found = None
        with self._noting_trouble():
            found = self._authors and self._authors.of(revision, key, value)
        if not self.is_open:
            return {}
        if not found:
            self._has_unknown = True
            return {"text": "author unknown"}
        author, batch = found
        self._found.add(author)
        times = time_fields(batch.earliest_ms, batch.unix_ms)
        when = " ".join(filter(None, [times["time"], doubt_text(batch.earliest_ms, batch.unix_ms)]))
        return {**times, **author_fields(author), "text": f"at {when} {author_text(author)}"}


def doubt_text(earliest_ms: int, unix_ms: int) -> str:
    """Say if a change may be much older than its time, as after an outage of the member that archived it."""
    if unix_ms - earliest_ms <= DOUBT_MS:
        return ""
    return f"(or as early as {shown(earliest_ms)})" if earliest_ms else "(or earlier)"


def time_fields(earliest_ms: int, unix_ms: int) -> dict[str, str]:
    earliest = {"earliest_time": shown(earliest_ms)} if doubt_text(earliest_ms, unix_ms) else {}
    return {"time": shown(unix_ms), **earliest}


def author_fields(author: Author) -> dict[str, str]:
    return {name: value for name, value in author._asdict().items() if value}
