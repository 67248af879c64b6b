"""`member replace`: gives a member that has lost its data a new ID, and brings it back in its role.

Every step looks at the member list first, so a run can follow an interrupted one, and a change whose outcome
is unknown is never made twice. Between the removal and its first start, the cluster knows no member of that
name. A note in the user's state directory keeps its peer URLs and its role.
"""

from __future__ import annotations

import os
import shlex
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, Exit
from pyetcd.client.admin_results import Member
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, OutcomeUnknown, Unavailable
from pyetcd.cluster.datadir import DataDir, move_aside
from pyetcd.doctor import Effort, observe
from pyetcd.explore import Refused, key_text
from pyetcd.net.urls import UrlError, parse_urls
from pyetcd.proto import errors, shadows
from pyetcd.storage import wal
from pyetcd.storage.files import OsFiles
from pyetcd.storage.wal.segments import ASIDE, list_segments

POLL_SECONDS = 0.5
LEARNER = "learner"  # in a note, behind the URLs

# Refusals that time cures, or that mean that the change has just been made.
_PASSING = {
    error.message
    for error in (
        errors.MEMBER_NOT_ENOUGH_STARTED,
        errors.LEARNER_NOT_READY,
        errors.MEMBER_NOT_FOUND,
        errors.MEMBER_NOT_LEARNER,
        errors.MEMBER_EXISTS,
        errors.PEER_URL_EXISTS,
    )
}


def replace(call: Invocation) -> None:
    if len(call.args) != 1 or not call.args[0]:
        raise Exit(BAD_ARGS, "member replace command needs one member name")
    if call.text("write-out") != "simple":
        raise Exit(BAD_FEATURE, f"{call.text('write-out')} not supported as output format")
    if call.text("wal-dir") and not call.text("data-dir"):
        raise Exit(BAD_ARGS, "--wal-dir needs --data-dir, because the log and the database belong together")
    try:
        given = [url.text for url in parse_urls(texts)] if (texts := call.items("peer-urls")) else []
    except UrlError as error:
        raise Exit(BAD_ARGS, f"--peer-urls: {error}") from None
    with exploring.connected(call) as (client, _):
        place = DataDir(call.text("data-dir"), call.text("wal-dir"))
        _Replacement(client, call.args[0], place).run(given, call.on("learner"))


class _Replacement:
    def __init__(self, client: Client, name: str, place: DataDir) -> None:
        self._client = client
        self._name = name
        self._place = place
        self._urls: list[str] = []

    def run(self, given_urls: list[str], stays_learner: bool) -> None:
        try:
            members = self._client.cluster.members()
        except Unavailable as error:
            raise Refused(f"nothing was changed, because no member with a quorum responds: {error}") from None
        note = _note_for(self._client.maintenance.status().cluster_id, self._name)
        noted = _read(note)
        self._urls = given_urls or [word for word in noted if word != LEARNER]
        old = self._old_member(members)
        if old is not None:
            self._urls = given_urls or old.peer_urls
        # After an earlier run, a learner of that name is the new member, whatever the old one was.
        stays_learner |= LEARNER in noted if noted else old is not None and old.is_learner
        self._check_urls(members)
        _write(note, self._urls, stays_learner)
        if old is not None or self._new_member(members) is None:
            self._move_data_aside()
        if old is not None:
            self._remove(old)
        self._add()
        self._await_start()
        if stays_learner:
            _say(f"5/5 {self._name} stays a learner.")
        else:
            self._promote()
        with suppress(OSError):
            note.unlink()

    def _old_member(self, members: list[Member]) -> Member | None:
        """Return the member to remove, or None if an earlier run has done that. Raises Refused."""
        named = [member for member in members if member.name == self._name]
        if len(named) > 1:
            raise Refused(f"several members are named {self._name}; use `member remove` with an ID")
        if not named:
            if self._urls:
                return None
            known = ", ".join(sorted(key_text(member.name.encode()) for member in members if member.name))
            raise Refused(
                f"no member is named {self._name}, only {known}. If it was removed, pass --peer-urls"
            )
        [old] = named
        if shadows.is_shadow(old.name, old.is_learner):
            raise Refused(f"{self._name} is a shadow, whose trial would begin anew; use `member remove`")
        observed = observe(self._client, Effort.LIGHT, seconds=0)
        if not observed.is_listed:
            raise Refused(f"nothing was changed, because it is unknown whether {self._name} is running")
        if not any(observed.is_running(seen) for seen in observed.members if seen.member.id == old.id):
            return old
        if old.is_learner and old == self._new_member(members):
            return None
        raise Refused(f"{self._name} is running. Stop it first, unless it has been replaced already")

    def _new_member(self, members: list[Member]) -> Member | None:
        return next((member for member in members if set(member.peer_urls) & set(self._urls)), None)

    def _check_urls(self, members: list[Member]) -> None:
        for member in members:
            if member.name not in ("", self._name) and set(member.peer_urls) & set(self._urls):
                raise Refused(
                    f"{','.join(self._urls)} belongs to the member {key_text(member.name.encode())}"
                )

    # The five steps

    def _move_data_aside(self) -> None:
        files, place = OsFiles(), self._place
        if not place.path:
            _say(f"1/5 {self._name} is stopped. Move its data directory aside, if you have not yet.")
            return
        try:
            _check_unused(files, place)
            has_own_log = bool(place.wal_dir) and wal.exists(files, place.wal)
            aside = move_aside(files, place, int(time.time()))
        except OSError as error:
            raise Refused(f"cannot move the data in {place.path} aside: {error}") from None
        where = f"Its old data is now in {aside}" if aside else f"{place.path} holds no data"
        _say(f"1/5 {self._name} is stopped. {where}.")
        if has_own_log:
            _say(
                f"    Its old log is now {place.wal}/*{ASIDE}*. Go etcd would delete that at its first start."
            )

    def _remove(self, old: Member) -> None:
        self._until(
            lambda members: all(each.id != old.id for each in members),
            lambda: self._client.cluster.remove(old.id),
        )
        _say(f"2/5 Removed its old ID {old.id:x}.")

    def _add(self) -> None:
        try:
            members = self._until(
                self._new_member, lambda: self._client.cluster.add(self._urls, learner=True)
            )
        except EtcdError as error:
            if error.message != errors.TOO_MANY_LEARNERS.message:
                raise
            raise Refused(f"{error}. Promote or remove the other learner, and run this again") from None
        _say(f"3/5 Added it as a learner with the ID {self._listed(members).id:x}.")

    def _await_start(self) -> None:
        members = self._until(self._listed)
        if not self._listed(members).name:
            pairs = (f"{each.name or self._name}={url}" for each in members for url in each.peer_urls)
            _say("4/5 Start it now, with an empty data directory, and with these among its flags:")
            cluster = shlex.quote(",".join(sorted(pairs)))
            _say(f"    --initial-cluster-state existing --initial-cluster {cluster}")
            members = self._until(lambda members: self._listed(members).name)
        self._check_urls(members)
        _say("4/5 It has started.")

    def _promote(self) -> None:
        id = self._listed(self._until(self._listed)).id
        self._until(
            lambda members: not self._listed(members).is_learner, lambda: self._client.cluster.promote(id)
        )
        _say(f"5/5 It has caught up, and {self._name} is a voter again.")

    def _listed(self, members: list[Member]) -> Member:
        if (member := self._new_member(members)) is None:
            raise Refused("somebody has removed the new member; run this again")
        return member

    def _until(
        self, is_done: Callable[[list[Member]], object], change: Callable[[], object] | None = None
    ) -> list[Member]:
        """Repeat a change until the member list shows it, and return that list. Tell each obstacle once."""
        told = set()
        while True:
            try:
                if is_done(members := self._client.cluster.members()):
                    return members
                if change is not None:
                    change()
                    continue
            except EtcdError as error:
                if not isinstance(error, Unavailable | OutcomeUnknown) and error.message not in _PASSING:
                    raise
                if error.message not in told:
                    told.add(error.message)
                    print(f"    waiting: {error}", file=sys.stderr)
            time.sleep(POLL_SECONDS)


def _say(line: str) -> None:
    emit(line + "\n")
    flush()


def _check_unused(files: OsFiles, place: DataDir) -> None:
    """Raise Refused if a member holds the lock of the database or of the log. Either may be another's."""
    locks: list[tuple[str, str, Callable[[int], bool]]] = []
    if files.exists(place.database):
        locks.append((place.path, place.database, files.flock))
    if wal.exists(files, place.wal):
        locks.append((place.wal, list_segments(files, place.wal)[-1].path, files.lock))
    for directory, path, lock in locks:
        fd = files.open(path, write=True)
        try:
            if not lock(fd):
                raise Refused(f"nothing was changed, because a running member uses {directory}")
        finally:
            files.close(fd)


def _note_for(cluster_id: int, name: str) -> Path:
    home = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(home, "pyetcd", f"replacing-{cluster_id:x}-{quote(os.fsencode(name), safe='')}")


def _read(note: Path) -> list[str]:
    try:
        return note.read_text().split()
    except OSError:
        return []


def _write(note: Path, urls: list[str], stays_learner: bool) -> None:
    try:
        note.parent.mkdir(parents=True, exist_ok=True)
        note.write_text("\n".join([*urls, *[LEARNER] * stays_learner]))
    except OSError as error:
        flags = f"--peer-urls {','.join(urls)}{' --learner' * stays_learner}"
        print(f"To continue after an interruption, add {flags} ({error})", file=sys.stderr)
