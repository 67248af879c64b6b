"""`member replace`: gives a member that has lost its data a new ID, and brings it back in its role.

Nothing changes until all checks have passed.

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

from pyetcd.base.quorum import quorum_of
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, Exit
from pyetcd.client.admin_results import Member
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, OutcomeUnknown, Unavailable
from pyetcd.explore import Refused, key_text, rights
from pyetcd.explore.fetching import Unknown, learners_max_at, text_at
from pyetcd.net.endpoints import Target
from pyetcd.net.urls import UrlError, parse_urls
from pyetcd.proto import errors, shadows
from pyetcd.proto.replicas import is_replica, unmarked
from pyetcd.store.cluster.datadir import DataDir, move_aside
from pyetcd.store.cluster.identity import salvage_identity
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal.segments import ASIDE, list_segments
from pyetcd.tools.doctor import Effort, Observed, observe
from pyetcd.tools.doctor.checks.members import release
from pyetcd.tools.doctor.checks.wording import UNSEEN, names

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
    if not call.args[0]:
        raise Exit(BAD_ARGS, "the member's name must not be empty")
    if call.flags["old-id"].changed and not call.text("old-id"):
        raise Exit(BAD_ARGS, "--old-id must not be empty")
    if call.text("write-out") != "simple":
        raise Exit(BAD_FEATURE, f"{call.text('write-out')} not supported as output format")
    if call.text("wal-dir") and not call.text("data-dir"):
        raise Exit(BAD_ARGS, "--wal-dir needs --data-dir, because the log and the database belong together")
    call.refuse_passwords("peer-urls")
    try:
        given = [url.text for url in parse_urls(texts)] if (texts := call.items("peer-urls")) else []
    except UrlError as error:
        raise Exit(BAD_ARGS, f"--peer-urls: {error}") from None
    with exploring.connected(call) as (client, _):
        _Replacement(client, call).run(given, call.on("learner"))


class _Replacement:
    def __init__(self, client: Client, call: Invocation) -> None:
        self._client = client
        self._call = call
        self._name = unmarked(call.args[0])
        self._data_dir = DataDir(call.text("data-dir"), call.text("wal-dir"))
        self._urls: list[str] = []
        self._was_replica = False

    def run(self, given_urls: list[str], stays_learner: bool) -> None:
        try:
            members = self._client.cluster.members()
        except Unavailable as error:
            raise _unchanged(f"no member with a quorum responds: {error}") from None
        if not rights(self._client).is_root:
            raise _unchanged("only a user with the root role may change the members")
        cluster_id = self._client.maintenance.status().cluster_id
        note = _note_for(cluster_id, self._name)
        noted = _read(note)
        self._urls = given_urls or [word for word in noted if word != LEARNER]
        old_id = self._call.text("old-id").lower().lstrip("0")
        named = {f"{each.id:x}": each for each in members if unmarked(each.name) == self._name}
        is_under_way = noted and any(each.is_learner for each in named.values())
        if old_id and named and old_id not in named and not is_under_way:
            _say(f"{self._name} does not have the ID {old_id}, so it has been replaced already.")
            return
        observed = observe(self._client, Effort.LIGHT, seconds=0)
        old = self._old_member(members, observed, was_voter=bool(noted) and LEARNER not in noted)
        if old is not None:
            self._urls = given_urls or old.peer_urls
            self._was_replica = is_replica(old.name, old.is_learner)
        # After an earlier run, a learner of that name is the new member, whatever the old one was.
        stays_learner |= LEARNER in noted if noted else old is not None and old.is_learner
        self._check_urls(members)
        must_add, heals_itself = old is not None or self._new_member(members) is None, self._awaits_healing()
        if must_add:
            self._check_addition(observed, old)
            if self._data_dir.path:
                _check_directory(self._data_dir, cluster_id, [each for each in members if each != old])
        if self._call.on("dry-run"):
            self._print_steps(old, must_add, heals_itself, stays_learner)
            return
        _write(note, self._urls, stays_learner)
        if heals_itself:
            _say(f"1/5 {self._name} waits with the autopilot, which moves its data aside and starts it.")
        elif must_add:
            self._move_data_aside()
        if old is not None:
            self._remove(old)
        self._add()
        self._await_start(heals_itself)
        if stays_learner:
            _say(f"5/5 {self._name} stays a learner.")
        else:
            self._promote()
        with suppress(OSError):
            note.unlink()

    def _old_member(self, members: list[Member], observed: Observed, *, was_voter: bool) -> Member | None:
        """Return the member to remove, or None if an earlier run has done that. Raises Refused.

        `was_voter` says that an earlier run has begun to replace a voter of this name.
        """
        named = [member for member in members if unmarked(member.name) == self._name]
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
        listed = [seen for seen in observed.members if seen.member.id == old.id]
        presence = observed.presence(listed[0]) if listed else "unknown"
        if presence == "down":
            return old
        if presence == "unknown" and not (was_voter and old.is_learner):
            self._refuse_unknown(self._name, "it is stopped and the other voters run")
            return old
        if old.is_learner and old == self._new_member(members):
            return None
        raise Refused(f"{self._name} is running. Stop it first, unless it has been replaced already")

    def _refuse_unknown(self, whose: str, assumption: str) -> None:
        if not self._call.on("ignore-unknown"):
            raise _unchanged(
                f"the state of {whose} is unknown: there is no response, and {UNSEEN}. "
                f"If you know that {assumption}, pass --ignore-unknown"
            )

    def _new_member(self, members: list[Member]) -> Member | None:
        return next((member for member in members if set(member.peer_urls) & set(self._urls)), None)

    def _check_urls(self, members: list[Member]) -> None:
        for member in members:
            if unmarked(member.name) not in ("", self._name) and set(member.peer_urls) & set(self._urls):
                raise Refused(
                    f"{','.join(self._urls)} belongs to the member {key_text(member.name.encode())}"
                )

    def _check_addition(self, observed: Observed, old: Member | None) -> None:
        """Raise Refused if the cluster would remove the old member, but then refuse the new one."""
        others = [seen for seen in observed.members if old is None or seen.member.id != old.id]
        voters = [seen for seen in others if not seen.member.is_learner]
        absent = [seen for seen in voters if not observed.is_running(seen)]
        needs_all = any(release(status.version) < (3, 7) for _, status in observed.responding)
        has_margin = len(voters) - len(absent) >= quorum_of(len(voters) + 1) and not needs_all
        if absent and not has_margin:
            down = [seen for seen in absent if observed.presence(seen) == "down"]
            if down:
                raise _unchanged(
                    f"the cluster adds no member without {names(down)}. Start or remove that first"
                )
            self._refuse_unknown(names(absent), "the other voters run")
        learners = [seen for seen in others if seen.member.is_learner]
        if learners and not (old and old.is_learner) and len(learners) >= self._max_learners(observed):
            advice = "Remove" if all(seen.is_replica for seen in learners) else "Promote or remove"
            raise _unchanged(
                f"there is no room for a learner beside {names(learners)}. {advice} that first. "
                "If the members allow more learners, pass their --max-learners"
            )

    def _max_learners(self, observed: Observed) -> int:
        config = self._client.config
        endpoints = [seen.endpoint for seen in observed.voters if seen.serves] or self._client.endpoints
        shown = learners_max_at(Target(endpoints[0]), config.tls, config.timeout)
        return self._call.number("max-learners") or shown or 1

    def _awaits_healing(self) -> bool:
        config = self._client.config
        with suppress(Unknown):
            answer = text_at(Target(self._urls[0]), "/version", config.tls, config.dial_timeout)
            return errors.AWAITS_HEALING in answer
        return False

    def _print_steps(
        self, old: Member | None, must_add: bool, heals_itself: bool, stays_learner: bool
    ) -> None:
        _say("All checks have passed, and nothing was changed. These steps remain:")
        if must_add and not heals_itself:
            where = f"in {self._data_dir.path}" if self._data_dir.path else "yourself"
            _say(f"1/5 Move the data aside {where}.")
        if old is not None:
            _say(f"2/5 Remove the old ID {old.id:x}.")
        if must_add:
            _say(f"3/5 Add a learner with the peer URLs {','.join(self._urls)}.")
        _say(f"4/5 Wait until {'its autopilot has' if heals_itself else 'you have'} started {self._name}.")
        _say("5/5 Leave it a learner." if stays_learner else "5/5 Promote it once it has caught up.")

    # The five steps

    def _move_data_aside(self) -> None:
        files, data_dir = OsFiles(), self._data_dir
        if not data_dir.path:
            _say(f"1/5 {self._name} is stopped. Move its data aside, unless it runs with --autopilot.")
            return
        try:
            has_own_log = bool(data_dir.wal_dir) and wal.exists(files, data_dir.wal)
            aside = move_aside(files, data_dir, int(time.time()))
        except OSError as error:
            raise Refused(f"cannot move the data in {data_dir.path} aside: {error}") from None
        where = f"Its old data is now in {aside}" if aside else f"{data_dir.path} holds no data"
        _say(f"1/5 {self._name} is stopped. {where}.")
        if has_own_log:
            _say(
                f"    Its old log is now {data_dir.wal}/*{ASIDE}*. "
                "Go etcd would delete that at its first start."
            )

    def _remove(self, old: Member) -> None:
        self._until(
            lambda members: all(each.id != old.id for each in members),
            lambda: self._client.cluster.remove(old.id),
        )
        _say(f"2/5 Removed its old ID {old.id:x}.")

    def _add(self) -> None:
        members = self._until(self._new_member, lambda: self._client.cluster.add(self._urls, learner=True))
        _say(f"3/5 Added it as a learner with the ID {self._listed(members).id:x}.")

    def _await_start(self, heals_itself: bool) -> None:
        members = self._until(self._listed)
        if not self._listed(members).name and not heals_itself:
            pairs = (f"{each.name or self._name}={url}" for each in members for url in each.peer_urls)
            _say("4/5 Start it now, with an empty data directory, and with these among its flags:")
            cluster = shlex.quote(",".join(sorted(pairs)))
            role = "--replica " if self._was_replica else ""
            _say(f"    {role}--initial-cluster-state existing --initial-cluster {cluster}")
        self._check_urls(self._until(lambda members: self._listed(members).name))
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
        reported = set()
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
                if error.message not in reported:
                    reported.add(error.message)
                    print(f"    waiting: {error}", file=sys.stderr)
            time.sleep(POLL_SECONDS)


def _say(line: str) -> None:
    emit(line + "\n")
    flush()


def _unchanged(why: str) -> Refused:
    return Refused(f"nothing was changed, because {why}")


def _check_directory(data_dir: DataDir, cluster_id: int, others: list[Member]) -> None:
    """Raise Refused if the data or the log is in use or another member's. Damage may hide whose it is."""
    files, strangers = OsFiles(), {each.id: key_text(each.name.encode()) for each in others}
    try:
        _check_path("--data-dir", data_dir.path, "member*")
        if data_dir.wal_dir:
            _check_path("--wal-dir", data_dir.wal_dir, "*.wal*", "[01].tmp*")
        _check_unused(files, data_dir)
        for part in DataDir(data_dir.path), DataDir(data_dir.wal, data_dir.wal):
            owner = salvage_identity(files, part)
            if owner.cluster_id not in (0, cluster_id):
                raise _unchanged(f"{part.path} belongs to the cluster {owner.cluster_id:x}")
            if owner.member_id in strangers:
                raise _unchanged(f"{part.path} belongs to the member {strangers[owner.member_id]}")
    except OSError as error:
        raise _unchanged(f"{data_dir.path} cannot be opened: {error}") from None


def _check_path(flag: str, path: str, *patterns: str) -> None:
    """Raise Refused if a path looks mistyped: it must be empty, or have a name that fits a pattern."""
    directory = Path(path)
    remedy = f"Correct {flag}, or leave it out if nothing is left there"
    if not directory.is_dir():
        raise _unchanged(f"there is no directory {path}. {remedy}")
    entries = [each for each in directory.iterdir() if each.name != "lost+found"]
    if entries and not any(each.match(pattern) for each in entries for pattern in patterns):
        raise _unchanged(f"{path} holds other files than a member's. {remedy}")


def _check_unused(files: OsFiles, data_dir: DataDir) -> None:
    """Raise Refused if a member holds the lock of the database or of the log. Either may be another's."""
    locks: list[tuple[str, str, Callable[[int], bool]]] = []
    if files.exists(data_dir.database):
        locks.append((data_dir.path, data_dir.database, files.flock))
    if wal.exists(files, data_dir.wal):
        locks.append((data_dir.wal, list_segments(files, data_dir.wal)[-1].path, files.lock))
    for directory, path, lock in locks:
        fd = files.open(path, write=True)
        try:
            if not lock(fd):
                raise _unchanged(f"a running member uses {directory}")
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
