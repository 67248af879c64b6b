"""The ground truth of a careless run: the clusters as the operator means them, and what each disk holds."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from pyetcd.member.member import Member
from pyetcd.store.cluster.bootstrap import new_cluster
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.members import Member as Listed
from tests.simulator.faults.injection import GARBAGE
from tests.simulator.world.clock import World
from tests.simulator.world.machine import Machine
from tests.simulator.world.network import Network

VALUE = b"written and acknowledged"  # of every key
DAMAGES = ("garbled database", "garbled log", "flipped bits", "lost log", "all garbled")


class Data(Enum):
    NONE = "no data"  # or only what a member has written before it first served
    SOUND = "sound data"
    DAMAGED = "damaged data"
    DIFFERENT = "data that differs silently"
    REPLACED = "data of an ID that the autopilot has replaced"


class Volume(Enum):
    MOUNTED = "mounted"
    ABSENT = "absent"  # a link leads nowhere
    READ_ONLY = "read-only"
    LATE = "a few seconds late"  # the mount point is empty meanwhile


@dataclass(eq=False)
class Incarnation:
    """One history of a cluster. A founding, a restore and `--force-new-cluster` each begin another."""

    name: str
    number: int
    token: str
    cluster_id: int
    origin: str  # "founded", "restored" or "forced"
    wanted: list[Site]  # the machines that the operator wants as its voters
    seats: list[Site] = field(default_factory=list)  # the voters that it would have without the autopilot
    due: list[bytes] = field(default_factory=list)  # acknowledged or inherited keys, in order
    possible: set[bytes] = field(default_factory=set)  # and those whose write may have happened
    everywhere: int = 0  # so many of `due` were on all disks when the blunder began
    roster: Sequence[Listed] = ()  # the newest list that a leader has applied
    roster_index: int = 0
    served: set[int] = field(default_factory=set)  # the IDs under which members have
    dismissed: set[int] = field(default_factory=set)  # the IDs that the operator has asked to remove
    invited: set[Site] = field(default_factory=set)  # the operator is adding them
    added: set[int] = field(default_factory=set)  # the IDs that the operator has added
    healing: set[Site] = field(default_factory=set)  # removed as voters by the autopilot, and none again yet
    refounded: dict[int, Incarnation] = field(default_factory=dict)  # by empty members, by cluster ID

    def __str__(self) -> str:
        return f"{self.name}-{self.number}"

    @property
    def has_begun(self) -> bool:
        """Whether it has a history, which a founder would lack."""
        return bool(self.due)

    def listed(self, site: Site) -> Listed | None:
        return next((each for each in self.roster if site.peer_url in (each.peer_urls or ())), None)

    def is_voter(self, site: Site) -> bool:
        listed = self.listed(site)
        return (
            site.is_sound_in(self)
            and listed is not None
            and (listed.id, listed.is_learner) == (site.data_id, False)
        )


def initial_cluster(sites: Sequence[Site]) -> str:
    return ",".join(f"{each.name}={each.peer_url}" for each in sites)


def cluster_id_of(sites: Sequence[Site], token: str) -> int:
    return new_cluster({each.name: [each.peer_url] for each in sites}, token).id


class Site(Machine):
    """A machine under a supervisor, which restarts its process whenever that ends while `is_enabled`."""

    def __init__(self, world: World, network: Network, name: str, root: Path) -> None:
        self.on_opened: Callable[[Site, Member], object] = lambda site, member: None
        super().__init__(world, network, name, root)
        self.home: Incarnation | None = None  # where the operator means it to be
        self.named: Sequence[Site] = ()  # by its `--initial-cluster`
        self.data = Data.NONE
        self.data_id = 0  # the member ID in its directory
        self.volume = Volume.MOUNTED
        self.is_dismissed = False  # a person has removed the member whose directory it has
        self.is_enabled = False
        self.restart_seconds = 1.0
        self.cuts = 0  # how many faults cut it off
        self.cut_at = self.opened_at = self.served_at = self._up_at = -1e9  # the latest time of each
        self.has_deleted_files = False  # and its process may still write to them
        self.additions = 0  # by the autopilot
        self._unmounted: list[Path] = []

    @property
    def member(self) -> Member | None:
        return self._member

    @member.setter
    def member(self, member: Member | None) -> None:
        self._member = member
        if member is not None:
            self.opened_at = self.world.now
            self.on_opened(self, member)

    @property
    def is_piloted(self) -> bool:
        return bool(self.own_settings["autopilot"])

    @property
    def serves(self) -> bool:
        return self.is_ready and self.member is not None and not self.is_closing

    @property
    def place(self) -> DataDir:
        return DataDir(self.data_dir, self.wal_dir)

    def is_sound_in(self, home: Incarnation) -> bool:
        return self.home is home and self.data is Data.SOUND and not self.is_dismissed

    def flag(self, home: Incarnation, named: Sequence[Site], state: str) -> None:
        """Write its flags, which count from the next start on."""
        self.home, self.named = home, tuple(named)
        self.settings = {
            "initial_cluster": initial_cluster(named),
            "initial_cluster_token": home.token,
            "initial_cluster_state": state,
        }

    def supervise(self) -> None:
        if self.is_enabled and self.world.now >= self._up_at + self.restart_seconds:
            self.switch_on()
        if self.is_up:
            self._up_at = self.world.now

    def switch_on(self) -> None:
        self.is_enabled = True
        if not self.is_up:
            self._up_at = self.world.now
            self.start()

    def switch_off(self) -> None:
        self.is_enabled = False
        self.kill()

    def lose_power(self) -> None:
        if self.has_deleted_files:  # the disk could not undo the writes to them
            self.disk.forget()
        super().lose_power()

    # What happens to the disk. The process must be down, unless a method says otherwise.

    def wipe(self) -> None:
        self.empty()
        self.data, self.data_id, self.is_dismissed = Data.NONE, 0, False

    def delete_files(self) -> None:
        """Also under a running member."""
        for path in self.directories():
            shutil.rmtree(path)
        self.data, self.data_id, self.has_deleted_files = Data.NONE, 0, True

    def damage(self, how: str) -> None:
        """Cause one of `DAMAGES`, each of which a start notices."""
        self.disk.forget()
        database, logs = Path(self.place.database), sorted(Path(self.place.wal).glob("*.wal"))
        if how == "flipped bits":
            database.write_bytes(database.read_bytes().replace(VALUE, VALUE.upper()))
        every = [path for each in self.directories() for path in each.rglob("*") if path.is_file()]
        for path in {"garbled database": [database], "garbled log": logs, "all garbled": every}.get(how, ()):
            path.write_bytes(GARBAGE + path.read_bytes()[len(GARBAGE) :])
        for path in logs if how == "lost log" else ():
            path.unlink()
        self.data = Data.DAMAGED

    @property
    def may_be_a_newer_restore(self) -> bool:
        """Whether its identity is garbled, and the names of its files show a restore and nothing since."""
        identity, snapshots = Path(self.place.identity), Path(self.place.snap).glob("*.snap")
        terms = {int(path.name.partition("-")[0], 16) for path in snapshots}
        return terms == {1} and identity.is_file() and identity.read_bytes().startswith(GARBAGE)

    def directories(self) -> list[Path]:
        """That of the data, and that of `--wal-dir` if there is one."""
        return [Path(each) for each in (self.data_dir, self.wal_dir) if each]

    def unmount(self, paths: Sequence[Path], *, leaves_link: bool) -> None:
        """Take these directories away. Each leaves a link to nowhere, or an empty mount point."""
        self.disk.forget()
        self._unmounted = list(paths)
        for path in paths:
            path.rename(self._volume_of(path))
            if leaves_link:
                path.symlink_to(self.disk.root / "nowhere" / path.name)
            else:
                path.mkdir(0o700)

    def mount(self) -> None:
        """Bring the volumes back, writable. They hide what a process has left in the mount points."""
        paths, self._unmounted = self._unmounted, []
        for path in paths:
            self.disk.forget()
            if path.is_symlink():
                path.unlink()
            else:
                shutil.rmtree(path)
            self._volume_of(path).rename(path)
        self.volume, self.disk.is_broken = Volume.MOUNTED, False

    def _volume_of(self, path: Path) -> Path:
        return self.disk.root.with_name(f"volume-{path.name}")
