"""The machines on which an operator's script runs: a supervisor, a client, and the steps of the script.

Rules that hold here:

* Each machine has the `History` that the operator means it to serve. A restore, a forced start and a new
  token begin another. A lost write, an undone restore or removal, and a foreign cluster all show as an
  answer that does not fit.
* A machine is sound while it has its own, current data. Only a majority of sound ones is expected to serve.
* One thread does everything. The supervisor and the client act whenever a step waits.
"""

from __future__ import annotations

import shutil
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import grpc

from pyetcd.proto.rpc_pb2 import SnapshotRequest, SnapshotResponse
from tests.clusters.cluster import DONE_ALREADY
from tests.clusters.members import READY, Member
from tests.clusters.programs import GO, OUR_ETCD
from tests.go_programs import go_program

NAMES = ("m1", "m2", "m3")
VALUE, DAMAGED_VALUE = b"a sound value", b"a wrong value"
ROUND_SECONDS = 0.4  # between two rounds of the supervisor and the client
RESTART_SECONDS = 3.0  # from an exit to the next start; up to three times as long after further exits
LATE_SECONDS = 4.0  # of a late volume
MOVED_SECONDS = 8.0  # from moving the files aside to the restore
WATCH_SECONDS = 20.0  # for what may never happen; less would only make the test miss faults
LIMIT_SECONDS = 90.0  # for what must happen


class Stuck(Exception):
    """The cluster does not let the operator do a step."""


@dataclass(eq=False)
class History:
    """A right answer has all `acknowledged` keys, and only keys that were `sent`."""

    members: set[str]
    acknowledged: set[bytes] = field(default_factory=set)
    sent: set[bytes] = field(default_factory=set)


class Machine(Member):
    def __init__(
        self, name: str, kind: str, directory: Path, flags: dict[str, str], history: History
    ) -> None:
        super().__init__(name, kind, directory, flags)
        self.history = history
        self.volume = directory / f"{name}.volume"
        self.initial, self.state = f"{name}={self.peer_url}", "new"
        self.is_on = self.serves = False
        self.is_sound = True
        self.exits = 0  # since it was switched on
        self.last_read: set[bytes] = set()
        self._start_at: float | None = None

    def on(self) -> None:
        self.is_on, self.exits, self._start_at = True, 0, None
        self.begin(self.initial, self.state)

    def off(self, *, kill: bool = False) -> None:
        self.is_on = self.serves = False
        if self.running and not kill:
            with suppress(AssertionError):  # a supervisor kills what does not stop
                self.stop()
        if self.running:
            self.kill()

    def supervise(self) -> None:
        if not self.is_on or self.running:
            return
        if self._start_at is None:
            self.exits += 1
            self._start_at = time.monotonic() + RESTART_SECONDS * min(self.exits, 3)
        elif time.monotonic() >= self._start_at:
            self._start_at = None
            self.begin(self.initial, self.state)

    def erase(self) -> None:
        shutil.rmtree(self.data.resolve(), ignore_errors=True)
        if self.data.is_symlink():
            self.data.unlink()

    def link_data(self, target: Path) -> None:
        """Make the data directory a link, in one step as a mount does. The data is then in `volume`."""
        if not self.data.is_symlink():
            self.data.rename(self.volume)
        (link := self.data.with_suffix(".link")).symlink_to(target)
        link.replace(self.data)

    def fork(self, members: set[str]) -> History:
        """Return the history that begins with a copy of this machine's data."""
        return History(members, set(self.last_read), set(self.history.sent))


class Site:
    """Three machines of one kind. `wrong` describes the first answer that did not fit."""

    def __init__(self, name: str, kind: str, directory: Path, **flags: str) -> None:
        self.name, self.kind, self.directory, self.flags = name, kind, directory / name, flags
        self.directory.mkdir()
        self.wrong: str | None = None
        self._keys = (b"key %d" % number for number in count())
        self._next = History(set(NAMES))  # of the restored or newly founded cluster
        self.machines = {name: Machine(name, kind, self.directory, flags, self._next) for name in NAMES}

    def close(self) -> None:
        for machine in self.machines.values():
            machine.off(kill=True)
            machine.erase()
            machine.discard()
        for left in self.directory.iterdir():
            if left.is_dir():
                shutil.rmtree(left)

    # Watching

    def wait(self, happened: Callable[[], object], seconds: float) -> bool:
        """Supervise, read and write until it has happened, or an answer was wrong."""
        deadline = time.monotonic() + seconds
        while True:
            for machine in self.machines.values():
                machine.supervise()
                machine.serves = machine.running and machine.output.has(READY) and self._serves(machine)
            if happened():
                return True
            if time.monotonic() > deadline or self.wrong:
                return False
            time.sleep(ROUND_SECONDS)

    def _serves(self, machine: Machine) -> bool:
        """Whether it gives a right answer to a linearizable read, and then takes a write."""
        history = machine.history
        try:
            found = machine.client.range(b"\0", b"\0", seconds=1.5).kvs
            keys = {each.key for each in found if each.value == VALUE}
            lost, foreign = history.acknowledged - keys, {each.key for each in found} - history.sent
            if lost or foreign:
                if machine.is_sound or self.kind != GO:
                    self.wrong = self.wrong or (
                        f"{machine.name} lacks {len(lost)} acknowledged writes, "
                        f"and has {len(foreign)} of a cluster that it does not belong to"
                    )
                return False
            machine.last_read = keys
            history.sent.add(key := next(self._keys))
            machine.client.put(key, VALUE, seconds=3.0)
        except grpc.RpcError:
            return False
        history.acknowledged.add(key)
        return True

    def _majorities(self, among: Callable[[Machine], bool]) -> set[str]:
        sound = [each for each in self.machines.values() if each.is_sound and among(each)]
        return {
            each.name
            for each in sound
            if 2 * sum(other.history is each.history for other in sound) > len(each.history.members)
        }

    def settle(self) -> set[str]:
        """Return the machines that count as serving: sound majorities in a site that has not diverged."""
        self.await_serving(self._majorities(lambda each: each.is_on), WATCH_SECONDS)
        return set() if self.wrong else self._majorities(lambda each: each.serves)

    def await_serving(self, names: set[str], seconds: float = LIMIT_SECONDS) -> set[str]:
        """Return those that still do not serve."""
        self.wait(lambda: all(self.machines[name].serves for name in names), seconds)
        return {name for name in names if not self.machines[name].serves}

    def _start(self, machine: Machine) -> None:
        """Give it the time to serve, to fail repeatedly, or to do harm."""
        machine.on()
        self.wait(lambda: machine.serves or machine.exits > 1, WATCH_SECONDS)

    def _stopped(self, name: str) -> Machine:
        self.machines[name].off()
        return self.machines[name]

    def _listing(self, names: set[str]) -> str:
        return ",".join(f"{name}={self.machines[name].peer_url}" for name in sorted(names))

    def _ask(self, history: History, change: Callable[[Machine], object]) -> None:
        """Repeat a call at a machine that serves this history, until it has had its effect."""
        errors = ["no member serves"]

        def is_done() -> bool:
            for machine in self.machines.values():
                if machine.history is history and machine.is_sound and machine.is_on:
                    try:
                        change(machine)
                    except grpc.RpcError as error:
                        errors.append(error.details())
                        if error.details() not in DONE_ALREADY:
                            continue
                    return True
            return False

        if not self.wait(is_done, WATCH_SECONDS if self.kind == GO else LIMIT_SECONDS):
            raise Stuck(errors[-1])

    # Ordinary steps

    def found(self, snapshot_count: str) -> None:
        for machine in self.machines.values():
            machine.flags["snapshot-count"] = snapshot_count
            machine.initial = self._listing(set(NAMES))
            machine.on()
        if self.await_serving(set(NAMES)):
            raise Stuck("the new cluster does not serve")

    def switch_off(self, *names: str) -> None:
        for name in names:
            self.machines[name].off()

    def switch_on(self, name: str) -> None:
        self._start(self.machines[name])

    def restart(self, name: str) -> None:
        self._stopped(name).on()

    def kill(self, *names: str) -> None:
        for name in names:
            self.machines[name].off(kill=True)
        for name in names:
            self.machines[name].on()

    def look_away(self) -> None:
        self.wait(lambda: False, WATCH_SECONDS)

    def remove(self, name: str) -> None:
        """`member remove`. The machine is off afterwards, and keeps its directory."""
        machine = self.machines[name]
        machine.is_sound = False
        self._unlist(machine, machine.history)
        machine.off()
        machine.history = History(set())

    def _unlist(self, machine: Machine, history: History) -> None:
        def remove(asked: Machine) -> None:
            for listed in asked.client.members().members:
                if machine.peer_url in listed.peerURLs:
                    asked.client.member_remove(listed.ID)

        self._ask(history, remove)
        history.members.discard(machine.name)

    def replace(self, name: str, beside: str) -> None:
        """Remove the member if the cluster of `beside` lists it, and add it again without data."""
        machine, history = self._stopped(name), self.machines[beside].history
        self._unlist(machine, history)
        self._ask(history, lambda asked: asked.client.member_add(machine.peer_url))
        history.members.add(name)
        machine.erase()
        machine.history, machine.is_sound = history, True
        machine.initial, machine.state = self._listing(history.members), "existing"
        self._start(machine)

    # Disks

    def wipe(self, name: str, state: str) -> None:
        machine = self._stopped(name)
        machine.erase()
        machine.state, machine.is_sound = state, False
        self._start(machine)

    def damage_page(self, name: str) -> None:
        machine = self._stopped(name)
        database = machine.data / "member/snap/db"
        if not database.exists():
            raise Stuck(f"{name} has no database")
        database.write_bytes(database.read_bytes().replace(VALUE, DAMAGED_VALUE))
        machine.is_sound = False
        self._start(machine)

    def roll_back(self, name: str) -> None:
        machine = self._stopped(name)
        image = shutil.copytree(machine.data, self.directory / "image")
        self._start(machine)
        machine.off()
        machine.erase()
        image.rename(machine.data)
        machine.is_sound = False
        self._start(machine)

    def roll_back_all(self, *names: str) -> None:
        """Their volumes are snapshotted in turn, and restored. The one with the newest copy stays off."""
        machines = [self.machines[name] for name in names]
        history = machines[0].fork(set(NAMES))
        for machine in machines:
            self.wait(lambda: False, 5 * ROUND_SECONDS)
            machine.freeze()
            shutil.copytree(machine.data, self.directory / f"{machine.name}.image")
            machine.thaw()
        history.sent |= machines[0].history.sent
        self.switch_off(*names)
        for machine in machines:
            machine.erase()
            (self.directory / f"{machine.name}.image").rename(machine.data)
            machine.history = history
        machines[-1].is_sound = False
        for machine in machines[:-1]:
            machine.on()

    def return_after_empty(self, how: str, name: str, *emptied: str) -> None:
        """Empty members found a cluster, to which nobody writes. Ours must stop once `name` is back."""
        survivor, empty = self.machines[name], [self.machines[each] for each in emptied]
        for machine in empty:
            machine.erase()
            machine.state, machine.initial, machine.is_sound = "new", self._listing(set(NAMES)), False
            machine.on()
        if not all(machine.output.wait(READY, LIMIT_SECONDS) for machine in empty):
            raise Stuck("the empty members found nothing")
        survivor.flags["force-new-cluster"] = str(how == "forced").lower()
        survivor.on()
        del survivor.flags["force-new-cluster"]
        if self.kind != GO:
            have_stopped = all(machine.output.wait("closed etcd server", LIMIT_SECONDS) for machine in empty)
            if not (have_stopped and survivor.running):
                self.wrong = f"empty members do not give way to {name}"
        self.switch_off(*emptied)

    def delete_while_running(self, name: str) -> None:
        machine = self.machines[name]
        machine.erase()
        machine.exits, machine.is_sound = 0, False
        self.wait(lambda: machine.exits, WATCH_SECONDS)

    def start_on_dangling_link(self, name: str, state: str) -> None:
        machine = self._stopped(name)
        machine.link_data(self.directory / "nowhere" / name)
        machine.state, machine.is_sound = state, False
        self._start(machine)

    def mount(self, name: str) -> None:
        machine = self.machines[name]
        machine.link_data(machine.volume)
        machine.is_sound = True

    def start_before_volume(self, *names: str) -> None:
        """They start on empty mount points, and their volumes come a few seconds later."""
        self.switch_off(*names)
        for name in names:
            machine, empty = self.machines[name], self.directory / f"{name}.mount-point"
            shutil.rmtree(empty, ignore_errors=True)
            empty.mkdir(0o700)
            machine.link_data(empty)
            machine.state = "existing"
            machine.on()
        for name in names:
            self.machines[name].output.wait("", LIMIT_SECONDS)  # on a busy machine, a start takes longer
        time.sleep(LATE_SECONDS)
        for name in names:
            self.mount(name)

    # Other clusters

    def back_up(self, name: str) -> None:
        machine = self.machines[name]
        if self.await_serving({name}, WATCH_SECONDS if self.kind == GO else LIMIT_SECONDS):
            raise Stuck(f"{name} does not serve")
        parts = machine.client.stream(
            "Maintenance/Snapshot", iter([SnapshotRequest()]), SnapshotResponse, LIMIT_SECONDS
        )
        (self.directory / "backup.db").write_bytes(b"".join(part.blob for part in parts))
        self._next = machine.fork(set(NAMES))

    def restore(self, maker: str, *names: str) -> None:
        """Restore the backup with the same token, by the etcdutl of `maker`. Go's site always uses Go's."""
        for name in names:
            machine = self._begin_next(name)
            self._run_restore(maker, machine)
            machine.on()
        self.wait(lambda: machine.serves or machine.exits > 1, WATCH_SECONDS)

    def _run_restore(self, maker: str, machine: Machine) -> None:
        etcdutl = go_program("etcdutl") if GO in (maker, self.kind) else OUR_ETCD.with_name("etcdutl")
        flags = {
            "name": machine.name,
            "data-dir": machine.data,
            "initial-cluster": self._listing(set(NAMES)),
            "initial-cluster-token": machine.flags.get("initial-cluster-token", "etcd-cluster"),
            "initial-advertise-peer-urls": machine.peer_url,
        }
        command = [etcdutl, "snapshot", "restore", self.directory / "backup.db"]
        command += [f"--{flag}={value}" for flag, value in flags.items()]
        subprocess.run(command, check=True, capture_output=True, timeout=LIMIT_SECONDS)

    def restore_while_running(self, maker: str) -> None:
        """`member` is taken from the running members. They are stopped only when the restore begins."""
        machines = [self.machines[name] for name in NAMES]
        for machine in machines:
            # Renamed first, because its member would add and rename files while they are deleted.
            shutil.rmtree((machine.data / "member").rename(machine.data / "deleted"))
        for _ in range(int(MOVED_SECONDS / ROUND_SECONDS)):  # Go's members would die of a client's write
            time.sleep(ROUND_SECONDS)
            for machine in machines:
                machine.supervise()
        self.switch_off(*NAMES)
        for machine in machines:
            if (machine.data / "member").exists() or (machine.data / "seen-cluster").exists():
                raise Stuck(f"{machine.name} has filled its directory again")
        self.restore(maker, *NAMES)

    def restore_snap_and_wal(self, maker: str, go_first: str) -> None:
        """The other files in `member` stay. The machine `go_first` runs Go etcd until its next start."""
        self.switch_off(*NAMES)
        for name in NAMES:
            files = (self.machines[name].data / "member").iterdir()
            left = {path: path.read_bytes() for path in files if path.is_file()}
            machine = self._begin_next(name)
            self._run_restore(maker, machine)
            for path, content in left.items():
                path.write_bytes(content)
            flags = machine.flags
            if name == go_first:
                machine.kind, machine.flags = GO, {key: flags[key] for key in flags if key != "autopilot"}
            machine.on()
            machine.kind, machine.flags = self.kind, flags

    def start_empty(self, state: str, *names: str) -> None:
        """The operator expects the restored members to fill these."""
        for name in names:
            machine = self._begin_next(name)
            machine.state, machine.is_sound = state, False
            machine.on()
        self.wait(lambda: machine.serves or machine.exits > 1, WATCH_SECONDS)

    def _begin_next(self, name: str) -> Machine:
        machine = self._stopped(name)
        machine.erase()
        machine.history, machine.is_sound, machine.initial = self._next, True, self._listing(set(NAMES))
        return machine

    def wipe_with_token(self, name: str, token: str) -> None:
        if all(each.flags.get("initial-cluster-token") != token for each in self.machines.values()):
            self._next = History(set(NAMES))
        machine = self._begin_next(name)
        machine.state, machine.flags["initial-cluster-token"] = "new", token
        self._start(machine)

    def make_url_stale(self, name: str, peer: str) -> None:
        """In the flags of `name`, the URL of `peer` belongs to a second cluster, which has another token."""
        if "stranger" not in self.machines:
            flags = self.flags | {"initial-cluster-token": "second"}
            stranger = Machine("stranger", self.kind, self.directory, flags, History({"stranger"}))
            self.machines["stranger"] = stranger
            self._start(stranger)
        urls = self.machines[peer].peer_url, self.machines["stranger"].peer_url
        self.machines[name].initial = self._listing(set(NAMES)).replace(*urls)

    def force_new_cluster(self, name: str) -> None:
        """One start has the flag. It removes the others, which may still serve their own history."""
        machine = self._stopped(name)
        for other in set(NAMES) - {name}:
            self.machines[other].is_sound = False
        machine.history = machine.fork({name})
        machine.flags["force-new-cluster"] = "true"
        machine.on()
        if self.await_serving({name}):
            raise Stuck(f"{name} does not serve with the flag")
        del machine.flags["force-new-cluster"]
        self.restart(name)
