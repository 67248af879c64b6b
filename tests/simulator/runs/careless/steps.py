"""What an operator does with etcdctl, etcdutl and the machines. Each step keeps the ground truth in step."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from pyetcd.cli.etcdutl.new_member import new_member
from pyetcd.cli.etcdutl.restore import Restoration, Wanted
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberPromoteRequest,
    MemberRemoveRequest,
    SnapshotRequest,
    SnapshotResponse,
)
from pyetcd.store.cluster.bootstrap import read_metadata
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal import LogEntry, read_only
from tests.simulator.runs.careless.estate import Estate
from tests.simulator.runs.careless.sites import Data, Incarnation, Site, cluster_id_of, initial_cluster
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.surroundings import Surroundings

MEMBER = "/etcdserverpb.Cluster/Member"
STOP_SECONDS = 15.0  # then the supervisor kills
PATIENCE_SECONDS = 60.0  # for a step that must succeed
NEW, EXISTING = "new", "existing"


class Backup(NamedTuple):
    """A snapshot, with the keys that it must and may have."""

    content: bytes
    due: Sequence[bytes]
    possible: frozenset[bytes]


class Steps:
    """A step raises Violation if the cluster does not let it succeed."""

    def __init__(self, around: Surroundings, estate: Estate) -> None:
        self._around = around
        self._estate = estate

    # Machines

    def start(self, site: Site) -> None:
        state, named = site.settings["initial_cluster_state"], " ".join(each.name for each in site.named)
        self._estate.tell(f"{site.name} starts for {site.home} with {site.data.value}, {state} among {named}")
        site.switch_on()

    async def stop(self, *sites: Site) -> None:
        self._estate.tell(f"stopping {' '.join(each.name for each in sites)}")
        for site in sites:
            site.is_enabled = False
            if site.is_up:
                site.stop()
        await self._estate.within(STOP_SECONDS, lambda: not any(each.is_up for each in sites))
        for site in sites:
            site.kill()

    def wipe(self, site: Site) -> None:
        self._estate.tell(f"{site.name} is switched off and wiped")
        site.switch_off()
        site.wipe()

    def plan_cluster(self, name: str, token: str, sites: Sequence[Site], origin: str) -> Incarnation:
        return self._estate.begin(name, token, cluster_id_of(sites, token), origin, sites)

    async def found(self, name: str, sites: Sequence[Site]) -> Incarnation:
        home = self.plan_cluster(name, name, sites, "founded")
        home.seats = list(sites)
        for site in sites:
            site.flag(home, sites, NEW)
            self.start(site)
        await self._estate.expect(
            PATIENCE_SECONDS, lambda: all(map(home.is_voter, sites)), f"{home} does not start"
        )
        return home

    # Members

    async def remove(self, home: Incarnation, site: Site) -> None:
        if site in home.seats:
            home.seats.remove(site)
        while (listed := home.listed(site)) is not None:
            self._estate.tell(f"member remove {site.name}")
            home.dismissed.add(listed.id)
            site.is_dismissed = site.home is home and site.data is not Data.NONE
            await self._change(
                home,
                "Remove",
                MemberRemoveRequest(ID=listed.id),
                lambda id=listed.id: all(each.id != id for each in home.roster),
            )
        home.healing.discard(site)

    async def add(self, home: Incarnation, site: Site) -> None:
        """Add it as a learner."""
        self._estate.tell(f"member add --learner {site.name}")
        home.invited.add(site)
        request = MemberAddRequest(peerURLs=[site.peer_url], isLearner=True)
        await self._change(home, "Add", request, lambda: home.listed(site))
        home.invited.remove(site)

    async def promote(self, home: Incarnation, site: Site) -> None:
        self._estate.tell(f"member promote {site.name}")
        await self._change(
            home, "Promote", MemberPromoteRequest(ID=site.data_id), lambda: home.is_voter(site)
        )

    async def bring_in(self, home: Incarnation, site: Site) -> None:
        """Make a voter of a machine that the cluster does not list, without any help from the autopilot."""
        self.wipe(site)
        await self.add(home, site)
        site.flag(home, [self._estate.at_urls(each.peer_urls) for each in home.roster], EXISTING)
        self.start(site)
        otherwise = f"a member that a person has added does not join: {site.name} of {home}"
        await self._estate.expect(PATIENCE_SECONDS, lambda: site.is_sound_in(home), otherwise)
        await self.promote(home, site)

    async def _change(
        self, home: Incarnation, what: str, request: Message, is_done: Callable[[], object]
    ) -> None:
        end, trouble = self._estate.world.now + PATIENCE_SECONDS, "no voter serves"
        while not is_done():
            if self._estate.world.now > end:
                raise self._estate.violation(
                    f"the operator cannot {what.lower()} a member of {home}: {trouble}"
                )
            if site := self._any_voter(home):
                try:
                    await unary(self._around, site.client_address, MEMBER + what, request, Empty, 10.0)
                except CallFailed as error:
                    trouble = error.message
            await self._estate.within(1.0, is_done)

    def _any_voter(self, home: Incarnation) -> Site | None:
        voters = [each for each in self._estate.sites if each.serves and home.is_voter(each)]
        return self._around.chance.choice(voters) if voters else None

    # Disasters

    async def save(self, home: Incarnation) -> Backup:
        for _ in range(int(PATIENCE_SECONDS)):
            if site := self._any_voter(home):
                with suppress(CallFailed):
                    return Backup(
                        await self._snapshot(site), home.due[: home.everywhere], frozenset(home.possible)
                    )
            await asyncio.sleep(1.0)
        raise self._estate.violation(f"the operator cannot save a snapshot of {home}")

    async def _snapshot(self, site: Site) -> bytes:
        stream = Stream(self._around, site.client_address, "/etcdserverpb.Maintenance/Snapshot")
        stream.send(SnapshotRequest())
        stream.call.half_close()
        parts: list[bytes] = []
        try:
            while True:
                parts.append(SnapshotResponse.FromString(await stream.receive(5.0)).blob)
        except CallFailed as error:
            if error.code:
                raise
        finally:
            stream.close()
        return b"".join(parts)

    def plan_restore(self, old: Incarnation, token: str, backup: Backup) -> Incarnation:
        home = self.plan_cluster(old.name, token, old.wanted, "restored")
        home.due, home.possible, home.everywhere = list(backup.due), set(backup.possible), len(backup.due)
        return home

    def restore(self, home: Incarnation, site: Site, backup: Backup, bump: int, *, by_go: bool) -> None:
        """`by_go` leaves only the files that Go's etcdutl writes. An emptied site's process may run on."""
        if not site.has_deleted_files:
            self.wipe(site)
        self._estate.tell(
            f"{site.name} is restored for {home}{', by Go' * by_go}, token {home.token}, bump {bump}"
        )
        file, place = site.disk.root / "snapshot.db", site.place
        file.write_bytes(backup.content)
        new = new_member(site.name, site.peer_url, initial_cluster(home.wanted), home.token)
        Restoration(OsFiles(), Wanted(str(file), place.path, place.wal, False, 0, bump), new).run()
        if bump:
            _, raised = read_metadata(read_only(OsFiles(), place.wal, entry=LogEntry).metadata)
            if raised == new.cluster.id or home.cluster_id not in (raised, new.cluster.id):
                raise self._estate.violation(f"a restore with a bump gives the cluster ID {raised:x}")
            home.cluster_id, self._estate.raised_from[raised] = raised, new.cluster.id
        for path in [*Path(place.member).iterdir(), Path(place.database + ".sum")] if by_go else ():
            if path.is_file():
                path.unlink()
        site.data, site.data_id = Data.SOUND, new.member.id

    async def force(self, old: Incarnation, survivor: Site) -> Incarnation:
        """Start the survivor with `--force-new-cluster`, and take the flag away again."""
        await self.stop(survivor)
        home = self._estate.begin(old.name, old.token, old.cluster_id, "forced", old.wanted)
        home.due, home.possible, home.everywhere = (
            old.due[: old.everywhere],
            set(old.possible),
            old.everywhere,
        )
        old.seats, home.seats = [], [survivor]
        self._estate.tell(f"--force-new-cluster on {survivor.name}")
        survivor.home, survivor.settings["force_new_cluster"] = home, True
        self.start(survivor)
        otherwise = f"the last copy does not start with --force-new-cluster: {survivor.name}"
        await self._estate.expect(PATIENCE_SECONDS, lambda: home.is_voter(survivor), otherwise)
        await self.stop(survivor)
        del survivor.settings["force_new_cluster"]
        self.start(survivor)
        return home
