"""The operator's mistakes, and the mishaps beside them. Each begins with a whole cluster.

A blunder mostly sets the scene and lets time pass, while `rules` and `ledger` watch. It leaves the rest to
`mending`, and returns the incarnation that the operator wants to go on with.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from itertools import permutations
from pathlib import Path

from pyetcd.member.health.lost_files import RESTORE_SECONDS
from pyetcd.store.cluster.identity import read_identity
from pyetcd.store.storage.files import OsFiles
from tests.simulator.faults.damage import spoil_a_value
from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.mending import ADDITIONS_MAX, HEALING_SECONDS, SETTLING_SECONDS
from tests.simulator.runs.careless.sites import DAMAGES, Data, Incarnation, Site, Volume, cluster_id_of
from tests.simulator.runs.careless.steps import EXISTING, NEW, PATIENCE_SECONDS, Steps

LATE_SECONDS_MAX = 7.0  # an empty directory waits for ten
VANISHED_SECONDS = 10.0  # until a member without files has stopped
CONFLICT_SECONDS = 30.0
COMPARING_SECONDS = 75.0  # two late comparisons
UNSTARTED_SECONDS = 120.0  # a learner has a minute, and a new leader counts anew


class Blunders:
    """Plays one blunder on `home`. `choice` decides its details."""

    def __init__(self, estate: Estate, steps: Steps, home: Incarnation, choice: random.Random) -> None:
        self._estate = estate
        self._steps = steps
        self._home = home
        self._choice = choice
        self._sites = choice.sample(home.wanted, len(home.wanted))
        self._victim = self._sites[0]
        self._heals = all(each.is_piloted and each.additions < ADDITIONS_MAX - 1 for each in home.wanted)

    # Other clusters

    async def address_passes(self) -> Incarnation:
        """A machine goes to a cluster with another token. A member whose flags name it loses its data."""
        home, steps, gone = self._home, self._steps, self._sites[1]
        successor, *spares = self._estate.spares()
        for site in home.wanted:
            site.flag(home, home.wanted, self._state())
        steps.wipe(gone)
        home.wanted[home.wanted.index(gone)] = successor
        if self._maybe(0.8):  # or it stays listed
            await steps.remove(home, gone)
            await steps.bring_in(home, successor)
        await steps.found("staging", [gone, *spares[: self._choice.choice((0, 0, 2))]])
        await asyncio.sleep(SETTLING_SECONDS)
        self._lose_data(self._victim)
        mends = [self._estate.cut_off(self._victim, home.wanted)] if self._maybe(0.3) else []
        steps.start(self._victim)
        await self._pause(10, 25)
        await self._connect(mends)
        return home

    async def new_token_in_turn(self) -> Incarnation:
        """One machine after the other is wiped, and started to found a cluster with a new token."""
        home = self._steps.plan_cluster(self._home.name, self._new_token(), self._home.wanted, "founded")
        home.seats = list(home.wanted)
        for site in self._sites:
            self._steps.wipe(site)
            site.flag(home, home.wanted, NEW)
            self._steps.start(site)
            await self._pause(0, 18)
        await self._until_all_serve(home)
        return home

    async def stranger(self) -> Incarnation:
        """A spare machine names the members in its flags, and has another token."""
        site = self._estate.spares()[0]
        named = [*self._sites[self._choice.randrange(2) :], site]
        site.flag(
            self._steps.plan_cluster(self._home.name, self._new_token(), named, "founded"),
            named,
            self._state(),
        )
        self._steps.start(site)
        await self._pause(15, 25)
        return self._home

    # Restores and last copies

    async def rolling_restore(self) -> Incarnation:
        """Members are restored one after the other while the rest runs. The operator may give up early."""
        home, restore = await self._plan_restore()
        is_given_up = self._maybe(0.25)
        for site in self._sites[: (len(self._sites) - 1) // 2] if is_given_up else self._sites:
            await self._steps.stop(site)
            restore(site)
            self._steps.start(site)
            if (
                site is self._victim
                and any(each.id == site.data_id for each in self._home.roster)
                and self._estate.flagged_id(home) == self._estate.flagged_id(self._home)
            ):
                otherwise = f"a restored member does not end beside its former cluster: {site.name}"
                await self._estate.expect(CONFLICT_SECONDS, lambda: not self._victim.is_up, otherwise)
            await self._pause(0, 20)
        if is_given_up:
            return self._home
        await self._until_all_serve(home)
        return home

    async def partial_restore(self) -> Incarnation:
        """All are wiped, and only some are restored. The others start empty, to be filled."""
        home, restore = await self._plan_restore()
        for site in self._sites:
            self._steps.wipe(site)
            site.flag(home, home.wanted, self._choice.choice((NEW, NEW, EXISTING)))
        for site in self._sites[: self._choice.randrange(1, len(self._sites))]:
            restore(site)
        home.seats = list(home.wanted)
        for site in self._sites if self._maybe(0.7) else self._choice.sample(self._sites, len(self._sites)):
            self._steps.start(site)
            await self._pause(0, 10)
        await self._pause(15, 30)
        if not home.refounded:
            await self._until_all_serve(home)
        return home

    async def restore_missed(self) -> Incarnation:
        """A minority is away during a restore, and comes back with its old directory, sound or damaged."""
        home, restore = await self._plan_restore()
        count = self._choice.randint(1, (len(self._sites) - 1) // 2)
        await self._steps.stop(*self._sites)
        home.seats = list(home.wanted)
        for site in self._sites[count:]:
            restore(site)
            self._steps.start(site)
        for site in self._sites[:count]:
            await self._pause(0, self._choice.choice((1, 15)))
            if self._maybe(0.4):
                self._damage(site, DAMAGES[:-1])  # with all files garbled, nobody can tell where it is from
            self._steps.start(site)
        await self._pause(15, 30)
        await self._until_all_serve(home, self._sites[count:])
        return home

    async def majority_wiped(self) -> Incarnation:
        """They start empty while the last copies are down, cut off or there. Then those are back."""
        count = self._choice.randint(1, (len(self._sites) - 1) // 2)
        last, wiped = self._sites[:count], self._sites[count:]
        where = self._choice.choice(("down", "down", "cut off", "cut off", "there"))
        mends = [self._estate.cut_off(each) for each in last if where == "cut off"]
        if where == "down":
            await self._steps.stop(*last)
        for site in wiped:
            self._steps.wipe(site)
        for site in wiped:
            site.flag(self._home, site.named, NEW)
            self._steps.start(site)
            await self._pause(0, 2)
        await self._pause(1, 25)
        for site in last:
            site.switch_on()
        await self._connect(mends)
        await self._pause(15, 40)
        return self._home

    async def return_during_founding(self) -> Incarnation:
        """The last copies are connected again just as a wiped majority, on slow links, elects a leader."""
        estate = self._estate
        count = self._choice.randint(1, (len(self._sites) - 1) // 2)
        last, wiped = self._sites[:count], self._sites[count:]
        mends = [estate.cut_off(each) for each in last]
        links = list(permutations([each.name for each in wiped], 2))
        for link in links:
            estate.network.slow_down(link, self._choice.uniform(0.01, 0.15))
        for site in wiped:
            self._steps.wipe(site)
        for site in wiped:
            site.flag(self._home, site.named, NEW)
            self._steps.start(site)
        await estate.within(
            PATIENCE_SECONDS,
            lambda: any(each.member and each.member.consensus.node.term > 1 for each in wiped),
        )
        await self._pause(0, 0.5)
        await self._connect(mends)
        for link in links:
            estate.network.slow_down(link, None)
        await self._pause(15, 40)
        return self._home

    async def empty_majority_first(self) -> Incarnation:
        """They serve before the last copy is back, but nobody writes. The last copy may be forced."""
        home, estate, steps = self._home, self._estate, self._steps
        survivor, *wiped = self._sites
        await steps.stop(*self._sites)
        estate.is_idle = True
        for site in wiped:
            steps.wipe(site)
            site.flag(home, home.wanted, NEW)
            steps.start(site)
        await estate.expect(
            PATIENCE_SECONDS, lambda: all(each.serves for each in wiped), "they found nothing"
        )
        await self._pause(0.1, 10)
        if cluster_id_of(home.wanted, home.token) == estate.flagged_id(home):  # or they are strangers
            # A second force is refused while the peers have a leader, and says to start without the flag.
            owner = read_identity(OsFiles(), survivor.place)
            if self._maybe(0.4) and not (owner and owner.was_forced):
                home = await steps.force(home, survivor)
                for site in wiped:
                    site.is_enabled = False  # a removed member serves for a moment at each start
            steps.start(survivor)
            process = survivor.around
            await self._pause(10, 20)
            if survivor.around is not process or any(each.serves for each in wiped):
                raise estate.violation(f"empty members do not give way to the last copy, {survivor.name}")
        estate.is_idle = False
        return home

    async def skewed_volume_snapshots(self) -> Incarnation:
        """All volumes are rolled back. One snapshot was taken later, and its member starts last."""
        old, estate, (newest, *older) = self._home, self._estate, self._sites
        home = estate.begin(old.name, old.token, old.cluster_id, "rolled back", old.wanted)
        home.due, home.possible, home.everywhere = list(old.due), set(old.possible), old.everywhere
        images = {site: site.disk.image() for site in older}
        await estate.within(PATIENCE_SECONDS, lambda: len(old.due) > len(home.due) + len(self._sites))
        await self._pause(1, 30)
        images[newest] = newest.disk.image()
        for site in self._sites:
            site.switch_off()
            site.empty()
            site.disk.put_back(images[site])
            site.home = home
        newest.data = Data.DIFFERENT
        for site in older:
            self._steps.start(site)
        await self._until_all_serve(home, older)
        self._steps.start(newest)
        await asyncio.sleep(COMPARING_SECONDS)
        if newest.data is Data.DIFFERENT:
            if newest.member is not None and not (newest.is_closing or newest.serves):
                raise estate.violation(f"a member that alone differs stays in: {newest.name}")
            self._steps.wipe(newest)  # even if the leader's snapshot has replaced its data
        return home

    async def restore_under_running_members(self) -> Incarnation:
        """Their files are taken away first, and their flags would found a cluster."""
        await self._steps.stop(*self._sites)
        for site in self._sites:
            site.flag(self._home, self._home.wanted, NEW)
            self._steps.start(site)
        await self._until_all_serve(self._home)
        home, restore = await self._plan_restore()
        self._estate.tell("the files of all members are moved aside")
        for site in self._sites:
            site.delete_files()
        await self._pause(VANISHED_SECONDS, RESTORE_SECONDS)
        for site in self._sites:
            if site.serves or any(each.exists() for each in site.directories()):
                raise self._estate.violation(f"a member is in the way of a restore: {site.name}")
            site.disk.forget()
            restore(site)
            site.has_deleted_files = False
            if home.token != self._home.token:  # new flags need a new process
                site.kill()
        await self._until_all_serve(home)
        return home

    async def side_files_left(self) -> Incarnation:
        """A restore replaces only `snap` and `wal`. Go etcd, which ignores our files, runs first on one."""
        home, restore = await self._plan_restore()
        place = self._victim.place
        left = {place.identity: Path(place.identity).read_bytes()}
        if self._maybe(0.5):
            left[self._choice.choice((place.forgotten, place.doubted))] = b"1 about the former log"
        await self._steps.stop(*self._sites)
        for site in self._sites:
            restore(site)
            self._steps.start(site)
        await self._until_all_serve(home)
        await self._pause(0, 20)
        await self._steps.stop(self._victim)
        self._victim.disk.forget()
        for path, content in left.items():
            Path(path).write_bytes(content)
        self._steps.start(self._victim)
        await self._until_all_serve(home)
        return home

    async def forced_too_soon(self) -> Incarnation:
        """The members that `--force-new-cluster` has given up come back: as they were, damaged or empty."""
        survivor, *others = self._sites
        for site in others:
            site.is_dismissed = True
            if self._maybe(0.8):  # or it was never lost
                site.switch_off()
        await self._pause(0, 3)
        home = await self._steps.force(self._home, survivor)
        is_apart = self._maybe(
            0.3
        )  # then the old ones may serve, and nobody could tell where an empty one belongs
        mends = [self._estate.cut_off(survivor)] if is_apart else []
        for site in others:
            if not is_apart and self._maybe(0.4):
                self._steps.wipe(site)
                site.flag(home, site.named, self._state())
            elif len(others) < 4 and self._maybe(0.3):  # more of them could rightly heal it among themselves
                site.switch_off()
                self._damage(site)
            self._steps.start(site)
            await self._pause(0, 4)
        await self._pause(5, 20)
        await self._connect(mends)
        return home

    # Removals

    async def removed_machine_returns(self) -> Incarnation:
        """It has its old directory, sound or damaged. The operator may have added its URL again."""
        home, steps, site = self._home, self._steps, self._victim
        is_damaged = self._maybe(0.7)
        if self._maybe(0.6):
            await steps.stop(site)
        await steps.remove(home, site)
        await self._pause(0, 5)
        if is_damaged:
            site.switch_off()
            self._damage(site)
        if self._maybe(0.25):
            site.is_dismissed = not is_damaged
            await steps.add(home, site)
        site.flag(home, site.named, self._state())
        steps.start(site)
        await self._pause(15, 30)
        return home

    async def learner_never_starts(self) -> Incarnation:
        """The autopilot takes back its own learner, and leaves the operator's alone."""
        home, site = self._home, self._victim
        if not self._heals or self._maybe(0.2):
            await self._steps.add(home, self._estate.spares()[0])
            await self._pause(60, 80)
            return home
        old = home.listed(site)
        assert old is not None, "the cluster is whole"
        self._lose_data(site)
        site.flag(home, home.wanted, EXISTING)
        self._steps.start(site)
        deadline = self._estate.world.now + HEALING_SECONDS
        while site.data is not Data.SOUND and self._estate.world.now < deadline:
            if (listed := home.listed(site)) is not None and listed.id != old.id:
                break
            await asyncio.sleep(0.005)
        self._estate.tell(f"{site.name} dies")
        site.switch_off()
        await self._estate.expect(
            UNSTARTED_SECONDS,
            lambda: (listed := home.listed(site)) is None or listed.client_urls,
            f"a learner that never starts stays listed: {site.name} of {home}",
        )
        if home.listed(site) is None:  # nothing shows who has removed it, so only a newcomer gets back in
            self._steps.wipe(site)
            home.healing.discard(site)
        return home

    # Disks

    async def data_lost(self) -> Incarnation:
        """A minority loses its data. That is nobody's mistake, but accidents then meet the healing."""
        for site in self._sites[: (len(self._sites) - 1) // 2]:
            self._lose_data(site)
            site.flag(self._home, site.named, self._state())
            self._steps.start(site)
        await self._pause(0, 25)
        return self._home

    async def volume_unusable(self) -> Incarnation:
        """A member starts without its volume, or cannot write to it. Then the quorum may need that member."""
        site, others = self._victim, self._sites[1 : 1 + (len(self._sites) - 1) // 2]
        await self._steps.stop(site)
        if self._maybe(0.6):
            site.unmount(self._some_directories(site), leaves_link=True)
            site.volume = Volume.ABSENT
        else:
            if self._maybe(0.6):
                self._lose_data(site)
            site.volume, site.disk.is_broken = Volume.READ_ONLY, True
        self._estate.tell(f"the volume of {site.name} is {site.volume.value}")
        site.flag(self._home, site.named, self._state())
        self._steps.start(site)
        await self._pause(12, 25)
        if is_needed := site.data is Data.SOUND and self._maybe(0.5):
            await self._steps.stop(*others)
        self._mount(site)
        if is_needed:
            await self._until_all_serve(self._home, [site])
        return self._home

    async def volumes_late(self) -> Incarnation:
        """Members start on empty mount points. With the state `new`, etcd would found a cluster there."""
        sites = self._sites[: self._choice.choice((1, 1, 2, len(self._sites)))]
        await self._steps.stop(*sites)
        for site in sites:
            site.unmount(site.directories()[self._choice.choice((0, 0, -1)) :], leaves_link=False)
            site.volume = Volume.LATE
            site.flag(self._home, site.named, EXISTING)
            self._estate.tell(f"the volume of {site.name} is late")
            self._steps.start(site)
        for site in sites:
            await self._pause(0.5, LATE_SECONDS_MAX / len(sites))
            self._mount(site)
        await self._until_all_serve(self._home)
        return self._home

    async def volume_far_too_late(self) -> Incarnation:
        """The member is healed on its mount point. After the next boot it has its old directory again."""
        home, site, old_id = self._home, self._victim, self._victim.data_id
        if not self._heals:
            return await self.volumes_late()
        await self._steps.stop(site)
        self._estate.tell(f"{site.name} has no volume")
        site.unmount(site.directories(), leaves_link=False)
        site.data, site.data_id = Data.NONE, 0
        site.flag(home, home.wanted, EXISTING)
        self._steps.start(site)
        otherwise = f"a member is not healed: {site.name} of {home}, on its mount point"
        await self._estate.expect(HEALING_SECONDS, lambda: site.data is Data.SOUND, otherwise)
        await self._pause(3, 10)
        await self._steps.stop(site)
        self._mount(site)
        site.data, site.data_id = Data.REPLACED, old_id
        self._steps.start(site)
        return home

    async def deleted_while_running(self) -> Incarnation:
        site, member = self._victim, self._victim.member
        self._estate.tell(f"the files of {site.name} are deleted")
        site.delete_files()
        await self._estate.expect(
            VANISHED_SECONDS,
            lambda: site.member is not member or not site.serves,
            f"a member without its files goes on: {site.name}",
        )
        await asyncio.sleep(1.0)  # it closes them
        site.disk.forget()
        site.has_deleted_files = False
        await self._pause(0, 20)
        return self._home

    async def silent_difference(self) -> Incarnation:
        """One member differs, and all restart some seconds apart."""
        site, member = self._victim, self._victim.member
        assert member is not None, "the cluster is whole"
        assert site.around is not None, "the cluster is whole"
        self._estate.tell(f"{site.name} differs silently")
        site.around.loop.call_soon(spoil_a_value, member)
        site.data = Data.DIFFERENT
        await asyncio.sleep(0.5)
        await self._steps.stop(*self._sites)
        for each in self._sites if self._maybe(0.7) else self._choice.sample(self._sites, len(self._sites)):
            self._steps.start(each)
            await self._pause(0, 8)
        await self._until_all_serve(self._home, self._sites[1:])
        return self._home

    # Parts of several

    def _maybe(self, share: float) -> bool:
        return self._choice.random() < share

    async def _pause(self, least_seconds: float, most_seconds: float) -> None:
        await asyncio.sleep(self._choice.uniform(least_seconds, most_seconds))

    def _state(self) -> str:
        return self._choice.choice((NEW, EXISTING))

    def _new_token(self) -> str:
        return f"token-{len(self._estate.incarnations)}"

    def _some_directories(self, site: Site) -> list[Path]:
        directories = site.directories()
        return self._choice.sample(directories, self._choice.randint(1, len(directories)))

    def _damage(self, site: Site, ways: Sequence[str] = DAMAGES) -> None:
        how = self._choice.choice(ways)
        self._estate.tell(f"{site.name} has damage: {how}")
        site.damage(how)

    def _lose_data(self, site: Site) -> None:
        if self._maybe(0.6):
            self._steps.wipe(site)
        else:
            site.switch_off()
            self._damage(site)

    def _mount(self, site: Site) -> None:
        self._estate.tell(f"the volume of {site.name} is mounted")
        site.mount()

    async def _connect(self, mends: Sequence[Callable[[], None]]) -> None:
        for mend in mends:
            mend()
        if mends:
            await self._pause(5, 15)

    async def _plan_restore(self) -> tuple[Incarnation, Callable[[Site], None]]:
        """Save a snapshot, and let the cluster go on. Return the restored one, and how to restore."""
        backup = await self._steps.save(self._home)
        await self._pause(1, 8)
        token = self._home.token if self._maybe(0.8) else self._new_token()
        home = self._steps.plan_restore(self._home, token, backup)
        bump, by_go = self._choice.choice((0, 1_000_000)), self._maybe(0.3)

        def restore(site: Site) -> None:
            self._steps.restore(home, site, backup, bump, by_go=by_go)
            site.flag(home, home.wanted, self._state())

        return home, restore

    async def _until_all_serve(self, home: Incarnation, sites: Sequence[Site] = ()) -> None:
        """`rules` usually speaks first, because it has less patience."""
        home.seats, began = home.seats or list(home.wanted), self._estate.world.now
        await self._estate.expect(
            2 * PATIENCE_SECONDS,
            lambda: all(each.served_at > began for each in sites or home.wanted),
            f"not all members of the {home.origin} cluster serve: {home}",
        )


KINDS: dict[str, tuple[int, Callable[[Blunders], Awaitable[Incarnation]]]] = {  # with their weights
    "address passes": (3, Blunders.address_passes),
    "new token in turn": (2, Blunders.new_token_in_turn),
    "stranger": (1, Blunders.stranger),
    "rolling restore": (3, Blunders.rolling_restore),
    "partial restore": (3, Blunders.partial_restore),
    "restore missed": (2, Blunders.restore_missed),
    "majority wiped": (3, Blunders.majority_wiped),
    "return during founding": (2, Blunders.return_during_founding),
    "empty majority first": (3, Blunders.empty_majority_first),
    "skewed volume snapshots": (2, Blunders.skewed_volume_snapshots),
    "restore under running members": (2, Blunders.restore_under_running_members),
    "side files left": (1, Blunders.side_files_left),
    "forced too soon": (2, Blunders.forced_too_soon),
    "removed machine returns": (3, Blunders.removed_machine_returns),
    "learner never starts": (1, Blunders.learner_never_starts),
    "data lost": (2, Blunders.data_lost),
    "volume unusable": (3, Blunders.volume_unusable),
    "volumes late": (1, Blunders.volumes_late),
    "volume far too late": (1, Blunders.volume_far_too_late),
    "deleted while running": (1, Blunders.deleted_while_running),
    "silent difference": (3, Blunders.silent_difference),
}
# These check that a process lives on, or would harm etcd too if an election came between.
UNDISTURBED = {"empty majority first", "skewed volume snapshots", "restore under running members"}
