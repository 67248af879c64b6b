"""The checks at the end of a run, after all faults are healed. Each raises `Violation`."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import (
    HashKVRequest,
    HashKVResponse,
    HashRequest,
    HashResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    RangeRequest,
    RangeResponse,
)
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.replay import Wish
from pyetcd.store.lease import deadlines
from tests.clusters.history import Outcome, Violation, check, merge
from tests.simulator.checks import archive_history
from tests.simulator.checks.journal import OF_DISKS
from tests.simulator.loads import leases
from tests.simulator.loads.keys import PREFIX, Operation
from tests.simulator.rare_states import State, enter
from tests.simulator.world.archive_store import TROUBLE
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.machine import Machine

if TYPE_CHECKING:
    from tests.simulator.runs.with_faults import Run

LEADER_SECONDS = 5.0
STOP_SECONDS = 10.0  # a leader tries for 7 s to hand over
JOINING_SECONDS = 30.0  # if the quorum needs a new member, its question about a downgrade times out
SERVING_SECONDS = 15.0  # time allowed after healing for all members to serve
LEASES_SECONDS = 12.0  # the longest TTL, plus a change of leader and the time to revoke
SETTLE_SECONDS = 30.0
PRIORITY_SECONDS = 150.0  # twice the longest probation, because slow syncs of the past may fail the first
NOTICE_SECONDS = 8.0  # eight of the archive's intervals
ROOM_SECONDS = 120.0  # with tiny slices, a slow machine compacts and defragments for half a minute
CATCH_UP_SECONDS = 120.0  # and it needs 40 s for 40 watchers that are behind, if no two may share a round


class Settling:
    """Checks one run whose faults are over."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self.world = run.world
        self.cluster = run.cluster
        self._around = run.around

    def _until(self, holds: Callable[[], bool], seconds: float) -> bool:
        has_come = self.cluster.until(holds, seconds * self.cluster.slowness)
        self._run.raise_failures()
        return has_come

    def _ask[T](
        self, work: Callable[[], Coroutine[Any, Any, T]], what: str, seconds: float = SETTLE_SECONDS
    ) -> T:
        """Retry `work`, and raise Violation if it still fails after `seconds`. A single attempt may
        fail, because a request forwarded to a leader that has just been deposed is lost."""
        end, trouble = self.world.now + seconds, ""
        while self.world.now < end:
            tasks = self._run.begin(work)
            if not self.cluster.until(partial(_is_done, tasks), seconds):
                break
            try:
                return tasks[0].result()
            except CallFailed as error:
                trouble = str(error)
                if error.message.endswith("invalid auth token"):  # the Lock service gives it no code
                    self._around.metadata = ()  # makes `Users` log in again
        raise Violation(f"{what} fails for {seconds} s though all is sound: {trouble}")

    def check(self) -> None:
        run, cluster = self._run, self.cluster
        # A member that is still obeying a SIGTERM, or is still in a slow sync of its start, is a fault that
        # has not ended. The quorum may need it.
        self._until(lambda: not any(each.around and each.around.loop.is_held_up for each in cluster.pool), 60)
        if not self._until(self._have_stopped, STOP_SECONDS):
            raise Violation(f"{STOP_SECONDS} s after all is sound a member has not obeyed its SIGTERM")
        self._check_leader()
        self._ask(run.operator.call_off, "the end of a downgrade")
        if not self._until(lambda: run.reconfiguring.has_ended, SETTLE_SECONDS):
            trouble = run.reconfiguring.trouble
            raise Violation(f"a change of the membership does not end though all is sound: {trouble}")
        if not self._until(cluster.is_calm, SERVING_SECONDS):
            down = {m.name: repr(m.failure) for m in cluster.machines if not m.is_sound}
            raise Violation(f"{SERVING_SECONDS} s after all is sound these do not serve: {down}")
        if run.modelled is not None:
            self._ask(run.modelled.finish, "a last look at the model's keys", CATCH_UP_SECONDS)
        if cluster.is_piloted:
            self._ask(run.operator.expect_need, "a write for which there is room", ROOM_SECONDS)
            self._ask(run.operator.expect_room, "a write after the autopilot's care", ROOM_SECONDS)
            cluster.let_compact(lambda: 0)
        self._ask(run.operator.make_room, "making room", ROOM_SECONDS)
        self._check_priorities()
        self._check_leases_end()
        last = max(self._revision(machine) for machine in cluster.machines)
        for watcher in run.watchers:
            if not self._until(lambda watcher=watcher: watcher.last >= last, SETTLE_SECONDS):
                told = f"came to {watcher.last} instead of {last} ({watcher.trouble})"
                raise Violation(f"the watcher of {watcher.member.name} {told}")
        log = merge(
            run.first,
            last,
            {f"{each.member.name} ({at})": each.seen for at, each in enumerate(run.watchers)},
            {},
        )
        operations = [operation for client in run.clients for operation in client.done]
        check(log, operations, PREFIX)
        leases.check(run.holders, run.watchers)
        self._check_given_up(operations)
        _equal("hash", {machine.name: self._hash(machine, last) for machine in cluster.machines})
        for machine in cluster.machines:
            self._check_keys_only(machine, last)
        keys = self._keys(cluster.machines[0], last) if "archive" in cluster.settings else ()
        self._check_databases()
        if "archive" in cluster.settings:
            self._check_archive(last, keys)
        self._check_rest()
        run.raise_failures()
        cluster.journal.check_refused_changes()
        for machine in cluster.pool:
            if machine.waits:
                raise Violation(f"the loop of {machine.name} has waited for its disk at {machine.waits[0]}")

    def _check_archive(self, last: int, keys: Sequence[KeyValue]) -> None:
        """Check that the archive catches up, has the keys, and that each window replays to its hashes."""
        store, end = self.cluster.archive, self.world.now + 2 * SETTLE_SECONDS

        def latest() -> int:
            """A client that was stopped may still finish the requests that it has begun."""
            return max([last, *(each.revision for client in self._run.clients for each in client.done)])

        while not any(window.end.revision >= latest() for window in archive_history.own_windows(self._run)):
            if self.world.now > end:
                raise Violation(f"revision {latest()} is not archived though all is sound")
            self.world.advance(self.world.now + 1.0)
        archive_history.check(self._run)
        try:
            archive_history.check_keys(self._run, last, keys)
            for window in store.windows():
                window.catalog.bases = window.bases[:1]
                store.restore(Wish(window.end.revision, compares_hashes=True), [window.catalog])
        except ArchiveError as error:
            raise Violation(f"the archive cannot be restored: {error}") from None
        foreseen = (*OF_DISKS, b"gave up a", TROUBLE.encode())
        for *_, line in self.cluster.journal.lines:
            if b"failed to archive" in line and not any(text in line for text in foreseen):
                raise Violation(f"the archive has failed: {line.decode()}")
        if store.has_logins():
            raise Violation("the archive holds the secret of a token")
        self._check_repair(last)

    def _check_repair(self, last: int) -> None:
        """Delete all bases. No member may go on calling the archive healthy, and a new base must follow."""
        store = self.cluster.archive

        def reports(field: str) -> list[object]:
            async def read() -> list[object]:  # a report reads the clock, which only a process has
                return [each.member.archive.report()[field] for each in self.cluster.machines if each.member]

            return self._ask(read, "the archive's report")

        def has_base() -> bool:
            return any(name.endswith(".base") for name in store.objects)

        if not self._until(lambda: not any(reports("base_pending")), 2 * SETTLE_SECONDS):
            raise Violation("a base is not made though all is sound")
        for name in [name for name in store.objects if name.endswith(".base")]:
            store.delete(name)
        enter(State.BASES_DELETED)
        if not self._until(lambda: has_base() or not any(reports("healthy")), NOTICE_SECONDS):
            raise Violation("the archive counts as healthy without a base")
        if not self._until(has_base, 2 * SETTLE_SECONDS) or store.windows()[-1].end.revision < last:
            raise Violation("no new base follows the loss of all")

    def _have_stopped(self) -> bool:
        return not any(machine.is_up and machine.is_ending for machine in self.cluster.machines)

    def _check_leader(self) -> None:
        """Check that there soon is a leader. The time begins anew once a new voter has joined."""
        while not self._has_leader():
            if not self._until(lambda: self._has_leader() or not self._awaits_voter(), JOINING_SECONDS):
                raise Violation(f"{JOINING_SECONDS} s after all is sound a new member has not joined")
            if not self._until(lambda: self._has_leader() or self._awaits_voter(), LEADER_SECONDS):
                raise Violation(f"{LEADER_SECONDS} s after all is sound nobody leads")

    def _check_priorities(self) -> None:
        """Check that the leadership comes to a voter of the highest priority."""
        cluster = self.cluster
        voters = filter(cluster.is_voter, cluster.machines)
        highest = max(map(_priority, voters), default=0)
        if highest and not self._until(lambda: _priority(cluster.leader()) >= highest, PRIORITY_SECONDS):
            raise Violation(f"no voter of priority {highest} leads though all is sound")

    def _awaits_voter(self) -> bool:
        cluster = self.cluster
        new = [each for each in cluster.machines if "initial_cluster_state" in each.settings]
        return any(
            each.member is None and cluster.is_voter(each) and each is not cluster.lost for each in new
        )

    def _has_leader(self) -> bool:
        """Whether a majority follows the same running member."""
        members = [machine.member for machine in self.cluster.machines if machine.member is not None]
        led = [member.leader for member in members if member.leader]
        return any(2 * led.count(member.id) > len(member.cluster.voters()) for member in members)

    def _check_leases_end(self) -> None:
        """Check that, without renewals, leases expire with their keys and the lock becomes free."""

        address = self.cluster.machines[0].client_address

        async def grant() -> LeaseGrantResponse:
            request = LeaseGrantRequest(TTL=60)
            return await unary(
                self._around, address, leases.GRANT, request, LeaseGrantResponse, LEADER_SECONDS
            )

        # All attempts use one lease, or each would queue behind the place that the one before may have left.
        lease = self._ask(grant, "a lease")

        async def lock() -> None:
            request, path = LockRequest(name=leases.LOCK, lease=lease.ID), "/v3lockpb.Lock/Lock"
            await unary(self._around, address, path, request, LockResponse, LEASES_SECONDS)

        self._ask(lock, "the lock")
        left = self._ask(self._leased, "a read of leased keys")
        if left:
            # If a seed lowers TICK_LEASES, the grants that a long stall has gathered end one after another.
            count = max(len(each.member.leases.lessor) for each in self.cluster.machines if each.member)
            queued_seconds = count // deadlines.TICK_LEASES * deadlines.TICK_SECONDS
            self.world.advance(self.world.now + LEASES_SECONDS + queued_seconds)
            left = self._ask(self._leased, "a read of leased keys")
        if left:
            raise Violation(f"{left} keys outlive their leases")

    async def _leased(self) -> int:
        request, path = (
            RangeRequest(key=b"leased/", range_end=b"leased0", count_only=True),
            "/etcdserverpb.KV/Range",
        )
        address = self.cluster.machines[0].client_address
        return (await unary(self._around, address, path, request, RangeResponse, LEADER_SECONDS)).count

    def _check_given_up(self, operations: Sequence[Operation]) -> None:
        """Check that no write was applied that was turned away, or abandoned at a leaderless member."""
        seen = [changes for watcher in self._run.watchers for _, changes in watcher.seen]
        written = {value for changes in seen for value in changes.values()}
        for operation in operations:
            if operation.never_left and operation.value:
                enter(State.TURNED_AWAY if TURNED_AWAY in operation.error else State.GIVEN_UP)
                if operation.value in written:
                    raise Violation(f"it was given up before it left, and was done all the same: {operation}")
            elif operation.outcome is Outcome.UNKNOWN:
                enter(State.UNANSWERED_WRITE_APPLIED, operation.value and operation.value in written)

    def _keys(self, machine: Machine, revision: int, keys_only: bool = False) -> Sequence[KeyValue]:
        async def read() -> RangeResponse:
            request = RangeRequest(key=b"\0", range_end=b"\0", revision=revision, keys_only=keys_only)
            path = "/etcdserverpb.KV/Range"
            return await unary(
                self._around, machine.client_address, path, request, RangeResponse, LEADER_SECONDS
            )

        return self._ask(read, f"a read of all keys at {machine.name}").kvs

    def _check_keys_only(self, machine: Machine, revision: int) -> None:
        """Check that the index, which answers a read without values, agrees with the records."""
        whole, bare = self._keys(machine, revision), self._keys(machine, revision, keys_only=True)
        for kv in whole:
            kv.value = b""
        if whole != bare:
            odd = [kv for kv in bare if kv not in whole]
            raise Violation(f"{machine.name} has other keys without values than with them: {odd[:3]}")

    def _check_databases(self) -> None:
        """Check that the members converge in all buckets: keys, leases, members, users and alarms."""

        def has_compacted(machine: Machine) -> bool:
            return machine.member is not None and not machine.member.store._compactor._tasks

        if not self._until(lambda: all(map(has_compacted, self.cluster.machines)), ROOM_SECONDS):
            raise Violation("a compaction does not end though all is sound")
        end = self.world.now + SETTLE_SECONDS
        while True:
            hashes = {machine.name: self._whole_hash(machine) for machine in self.cluster.machines}
            if len(set(hashes.values())) == 1:
                return
            if self.world.now > end:
                raise Violation(f"members differ in their databases: {hashes}")
            self.world.advance(self.world.now + 1.0)

    def _whole_hash(self, machine: Machine) -> int:
        async def ask() -> int:
            path = "/etcdserverpb.Maintenance/Hash"
            answer = await unary(
                self._around, machine.client_address, path, HashRequest(), HashResponse, LEADER_SECONDS
            )
            return answer.hash

        return self._ask(ask, f"the whole hash of {machine.name}")

    def _check_rest(self) -> None:
        """Check that, with the loads gone, every member gives back all that it holds for them."""
        for machine in self.cluster.machines:
            if not self._until(lambda machine=machine: not _held(machine), SETTLE_SECONDS):
                raise Violation(f"{machine.name} does not come to rest: {_held(machine)}")

    def _revision(self, machine: Machine) -> int:
        """Return the revision of a linearizable read."""

        async def read() -> int:
            request, path = RangeRequest(key=b"\0"), "/etcdserverpb.KV/Range"
            answer = await unary(
                self._around, machine.client_address, path, request, RangeResponse, LEADER_SECONDS
            )
            return answer.header.revision

        return self._ask(read, f"a read at {machine.name}")

    def _hash(self, machine: Machine, revision: int) -> int:
        async def ask() -> int:
            request, path = HashKVRequest(revision=revision), "/etcdserverpb.Maintenance/HashKV"
            answer = await unary(
                self._around, machine.client_address, path, request, HashKVResponse, LEADER_SECONDS
            )
            return answer.hash

        return self._ask(ask, f"the hash of {machine.name}")


def _priority(machine: Machine | None) -> int:
    return machine.member.config.leader_priority if machine and machine.member else 0


def _held(machine: Machine) -> dict[str, object]:
    """The queues and budgets of a member that are in use."""
    member = machine.member
    assert member is not None, "all members serve"
    counts = {
        "proposals": member.pending_proposals,
        "bytes of waiters": member._waiters.bytes,
        "bytes of queued proposals": member.consensus.waiting_bytes,
        "reads": len(member.reads),
        "jobs": len(member.jobs),
        "bytes kept for responses": member.responses.kept_bytes,
        "revocations": member.leases.revoker._under_way,
        "a forced snapshot": member.retention._forced,
        "unapplied entries": member.committed_index - member.applied_index,
    }
    return {name: count for name, count in counts.items() if count}


def _is_done(tasks: Sequence[Any]) -> bool:
    return bool(tasks) and tasks[0].done()


def _equal(what: str, values: dict[str, object]) -> None:
    if len({repr(value) for value in values.values()}) != 1:
        raise Violation(f"members differ in their {what}: {values}")
