"""Rebuilds a cluster that has lost its quorum or found damaged data, as the manual describes: with
`--force-new-cluster` on a survivor, or from a snapshot.

Both may lose acknowledged writes, which the other loads would report. So a disaster comes before them, after
a short life of the cluster with a load of its own. The check is that the new cluster has exactly the writes
up to the revision that the survivor or the snapshot had.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from google.protobuf.empty_pb2 import Empty

from pyetcd.cli.etcdutl.new_member import new_member
from pyetcd.cli.etcdutl.restore import Restoration, Wanted
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    MemberAddRequest,
    MemberRemoveRequest,
    MemberUpdateRequest,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    SnapshotRequest,
    SnapshotResponse,
)
from pyetcd.store.storage.files import OsFiles
from tests.clusters.history import Violation
from tests.simulator.faults.damage import DETECTORS, Damage
from tests.simulator.faults.lost_majority import Stranding
from tests.simulator.faults.membership import PATH as MEMBER
from tests.simulator.faults.membership import Reconfiguring
from tests.simulator.faults.unsound_quorum import ask_without_a_sound_quorum
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.cluster import START_SECONDS, Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

REST_SECONDS = 31.0  # the autopilot's longest, after a replacement that the last fault has made time out
KV = "/etcdserverpb.KV/"
LEDGER, LEDGER_END = b"ledger/", b"ledger0"
COMPACTIONS = (("periodic", "0"), ("periodic", "2s"), ("revision", "20"), ("size", "200000"))


class Disaster:
    """Run `write` first. Then `force`, `restore` or `damage` raise Violation unless the cluster recovers."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._random = around.chance
        self._written: dict[bytes, int] = {}  # acknowledged keys, with their revisions
        self.is_stopped = False

    @staticmethod
    def settings_before(disaster: str, choice: random.Random) -> dict[str, object]:
        """Flags for the life before the disaster. Only that has no watcher that must see every revision."""
        if disaster == "damage":
            return choice.choice(DETECTORS)
        mode, retention = choice.choice(COMPACTIONS)
        return {"auto_compaction_mode": mode, "auto_compaction_retention": retention}

    async def write(self) -> None:
        count = 0
        while not self.is_stopped:
            await asyncio.sleep(self._random.random() / 10)
            count += 1
            key, address = (
                LEDGER + b"%05d" % count,
                self._random.choice(self._cluster.machines).client_address,
            )
            request = PutRequest(key=key, value=key.ljust(self._random.choice((20, 2000))))
            try:
                answer = await unary(self._around, address, KV + "Put", request, PutResponse, 0.5)
            except CallFailed:
                continue
            self._written[key] = answer.header.revision

    # --force-new-cluster

    async def force(self) -> None:
        cluster = self._cluster
        if cluster.is_piloted and self._random.random() < 0.7:
            await self._until_complete()
        survivor = await self._survivor()
        revision = self._revision_of(survivor)
        stranding = None
        if cluster.is_piloted and cluster.is_complete():
            self.is_stopped, stranding = True, Stranding(cluster, survivor, self._random)
            await stranding.begin()
        else:
            if not cluster.is_piloted and self._random.random() < 0.4 and await self._has_forgotten(survivor):
                revision = 0
            elif not cluster.is_piloted and self._random.random() < 0.6:
                await self._die_amid_changes(survivor)
            self._lose_all_but(survivor)
        await asyncio.sleep(self._random.random() * 3)
        await self._stop(survivor)
        cluster.begin_anew([survivor])
        survivor.settings["force_new_cluster"] = True
        while self._random.random() < 0.3 and not cluster.settings.get("unsafe_no_fsync"):
            survivor.disk.cut_after = self._random.randrange(30)
            cluster.start(survivor)
            await asyncio.sleep(0.5)
            survivor.lose_power()
        await self._start([survivor], "with --force-new-cluster")
        revision = await self._check(survivor, revision)
        del survivor.settings["force_new_cluster"]
        if self._random.random() < 0.5:
            await self._stop(survivor)
        survivor.kill()
        await self._start([survivor], "after --force-new-cluster")
        await self._check(survivor, revision)
        if stranding is not None:
            await stranding.end()
            for machine in cluster.machines:
                await self._check(machine, revision)

    async def _survivor(self) -> Machine:
        """Return a member that serves, and that no log removes."""
        cluster = self._cluster

        def candidates() -> list[Machine]:
            members = [each for each in cluster.machines if each.is_ready and each is not cluster.lost]
            return [each for each in members if cluster.listed(each) is not None and not each.is_ending]

        await self._until(lambda: bool(candidates()), "no member serves")
        return self._random.choice(candidates())

    async def _has_forgotten(self, survivor: Machine) -> bool:
        """Try to roll a member's disk back, so that it notices and leaves. It may become the last copy."""
        cluster, image = self._cluster, survivor.disk.image()
        await asyncio.sleep(0.5)
        self.is_stopped = True
        await asyncio.sleep(1.0)
        if not cluster.may_lose(survivor):
            return False
        cluster.roll_back(survivor, image)
        cluster.start(survivor)
        await asyncio.sleep(5.0)
        return True

    async def _die_amid_changes(self, survivor: Machine) -> None:
        """Kill a member whose log has changes of members that it has not applied. Its log need not say yet
        which entries are committed, so its database first gets those that it has applied."""
        cluster = self._cluster
        await self._until(lambda: survivor.is_sound, f"{survivor.name} does not recover")
        assert survivor.member is not None, "it is sound"
        assert survivor.around is not None, "it is sound"
        survivor.around.loop.call_soon(survivor.member.backend.commit_soon)
        await asyncio.sleep(1.0)
        cluster.is_abandoned = True  # no machine follows these changes
        survivor.stall_applying()
        for number in range(self._random.randint(2, 5)):
            other, urls = self._random.choice(cluster.roster), [f"http://10.0.9.{number}:2380"]
            changes = [("Add", MemberAddRequest(peerURLs=urls, isLearner=self._random.random() < 0.7))]
            if number and other.id != survivor.member_id:
                changes += [("Update", MemberUpdateRequest(ID=other.id, peerURLs=urls))]
                changes += [("Remove", MemberRemoveRequest(ID=other.id))]
            what, request = self._random.choice(changes)
            address = self._random.choice(cluster.machines).client_address
            cluster.journal.doubtful_changes += 1
            with suppress(CallFailed):
                await unary(self._around, address, MEMBER + what, request, Empty, 0.5)
        await asyncio.sleep(self._random.random() / 2)
        survivor.kill()

    def _lose_all_but(self, survivor: Machine | None) -> None:
        self.is_stopped = True
        self._cluster.is_abandoned = True
        for machine in self._cluster.pool:
            if machine is not survivor:
                machine.is_out = True
                machine.kill()
                machine.empty()

    # A snapshot

    async def damage(self) -> None:
        """Save a snapshot, damage a member until that is noticed, and restore the snapshot."""
        saved = await self._insist(self._snapshot, "saving a snapshot")
        if self._cluster.is_piloted:
            await self._until_complete()
        elif self._random.random() < 0.5:
            await self._damage_a_shadow()
        await Damage(self._around, self._cluster, self._stop_writing).until_noticed()
        await self._restore(*saved)

    def _stop_writing(self) -> None:
        self.is_stopped = True

    async def _damage_a_shadow(self) -> None:
        cluster, restarts = self._cluster, self._random.random() < 0.5
        await asyncio.sleep(5.0)
        if cluster.is_complete() and self._written:
            operator = Reconfiguring(self._around, cluster, is_busy=False)
            await operator.with_a_shadow(lambda shadow: shadow.spoil(restarts=restarts), is_kept=False)

    async def restore(self) -> None:
        await self._restore(*await self._insist(self._snapshot, "saving a snapshot"))

    async def _restore(self, revision: int, snapshot: bytes) -> None:
        cluster = self._cluster
        await asyncio.sleep(self._random.random())
        await ask_without_a_sound_quorum(cluster, self._random)
        self._lose_all_but(None)
        await asyncio.sleep(1.0)
        machines = self._random.sample(cluster.pool, self._random.choice((1, 3)))
        cluster.begin_anew(machines)
        initial = ",".join(f"{machine.name}={machine.peer_url}" for machine in machines)
        if cluster.is_piloted:
            cluster.first_settings = {"initial_cluster_token": "restored"}
        bump = self._random.choice((0, 1000))
        for machine in machines:
            if cluster.is_piloted:  # it heals only a member that knows its peers
                machine.settings = {"initial_cluster": initial}
            file = machine.disk.root / "snapshot.db"
            file.write_bytes(snapshot)
            wal_dir = machine.wal_dir or f"{machine.data_dir}/member/wal"
            wanted = Wanted(str(file), machine.data_dir, wal_dir, False, 0, bump)
            Restoration(
                OsFiles(), wanted, new_member(machine.name, machine.peer_url, initial, "restored")
            ).run()
        await self._start(machines, "from a snapshot")
        if bump and revision == 1:
            revision = 0  # as in etcd, the bump counts from the last record, and an empty store has none
        for machine in machines:
            await self._check(machine, revision, bump)

    async def _snapshot(self) -> tuple[int, bytes]:
        """Return a snapshot, and a revision that it must hold."""
        machine = await self._survivor()
        revision = self._revision_of(machine)
        stream = Stream(self._around, machine.client_address, "/etcdserverpb.Maintenance/Snapshot")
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
        return revision, b"".join(parts)

    # Steps of both

    def _revision_of(self, machine: Machine) -> int:
        """Return the latest revision that the writer was told for an entry which this member has applied, or
        the one that the member claims if that is later."""
        assert machine.member is not None, "it serves"
        witnesses = self._cluster.witnesses
        applied = witnesses.of[machine.name].applied
        told = [revision for key, revision in self._written.items() if witnesses.put_at[key] <= applied]
        return max([machine.member.store.revision, *told])

    async def _stop(self, machine: Machine) -> None:
        machine.is_out = True  # nothing restarts it
        machine.stop()
        await self._until(lambda: not machine.is_up, f"{machine.name} does not stop")
        machine.is_out = False

    async def _start(self, machines: Sequence[Machine], how: str) -> None:
        for machine in machines:
            self._cluster.start(machine)
        await self._until(lambda: all(machine.is_ready for machine in machines), f"no start {how}")
        self._cluster.is_abandoned = False
        self._cluster.look()

    async def _check(self, machine: Machine, least: int, bump: int = 0) -> int:
        """Check the members and the keys of a recovered member. Return its revision."""
        cluster, request = self._cluster, RangeRequest(key=LEDGER, range_end=LEDGER_END)
        found = await self._insist(
            lambda: unary(self._around, machine.client_address, KV + "Range", request, RangeResponse, 3.0),
            "a read after the recovery",
        )
        if {member.id for member in cluster.roster} != {each.member_id for each in cluster.machines}:
            raise Violation(f"the recovered cluster has other members: {cluster.roster}")
        revision = found.header.revision - bump
        if revision < least:
            raise Violation(f"the recovered cluster is at revision {revision}, and its source was at {least}")
        there = {kv.key: kv.mod_revision for kv in found.kvs if kv.key in self._written}
        due = {key: written for key, written in self._written.items() if written <= revision}
        if there != due or any(kv.value.rstrip() != kv.key for kv in found.kvs):
            odd = sorted(there.items() ^ due.items())[:5]
            raise Violation(f"the recovered cluster at revision {revision} has other keys: {odd}")
        return revision

    async def clear(self) -> int:
        """Delete all keys, and return the revision from which the other loads begin."""
        request, address = (
            DeleteRangeRequest(key=b"\0", range_end=b"\0"),
            self._cluster.machines[0].client_address,
        )
        answer = await self._insist(
            lambda: unary(self._around, address, KV + "DeleteRange", request, DeleteRangeResponse, 3.0),
            "a deletion after the recovery",
        )
        return answer.header.revision

    async def _until_complete(self) -> None:
        await self._until(
            self._cluster.is_complete, "the autopilot does not complete the cluster", REST_SECONDS
        )

    async def _until(self, holds: Callable[[], bool], otherwise: str, pause_seconds: float = 0.0) -> None:
        world = self._around.world
        end = world.now + pause_seconds + 2 * START_SECONDS
        while not holds():
            if world.now > end:
                failures = {each.name: repr(each.failure) for each in self._cluster.machines if each.failure}
                raise Violation(f"the recovery fails at {world.now:.3f}: {otherwise}: {failures}")
            await asyncio.sleep(0.05)

    async def _insist[T](self, work: Callable[[], Awaitable[T]], what: str) -> T:
        trouble = None
        for _ in range(20):
            try:
                return await work()
            except CallFailed as error:
                trouble = error
            await asyncio.sleep(0.5)
        raise Violation(f"{what} fails though all is sound: {trouble}")
