"""A machine with a disk, and the member that runs on it: started, stopped, killed and cut off from power."""

from __future__ import annotations

import asyncio
import math
import socket
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.net.urls import parse_urls
from pyetcd.raft import Entry, Message
from pyetcd.server.run import run
from pyetcd.store.cluster.datadir import Forgotten
from pyetcd.store.cluster.members import Member as Listed
from pyetcd.store.cluster.members import from_json
from pyetcd.store.cluster.membership import MEMBERS
from tests.clusters.history import Violation
from tests.simulator.world.clock import World
from tests.simulator.world.disk import PLENTY_BYTES, Disk
from tests.simulator.world.loop import TURN_SECONDS
from tests.simulator.world.network import Network
from tests.simulator.world.surroundings import Surroundings

PEER_PORT = 2380
CLIENT_PORT = 2379


class Machine:
    """`name` is its address."""

    def __init__(self, world: World, network: Network, name: str, root: Path) -> None:
        self.world = world
        self.network = network
        self.name = name
        self.client_address = f"{name}:{CLIENT_PORT}"
        self.disk = Disk(root, world.random)
        self.disk.format()
        self.disk.on_cut = self._cut
        self.clock_rate = 1.0 + (world.random.random() - 0.5) / 1000
        self.clock_error_seconds = 0.0
        self.turn_seconds = TURN_SECONDS
        self.uptime = world.random.random() * 1e6
        self.around: Surroundings | None = None
        self.member: Member | None = None  # for checks
        self.leaders_found = 0  # how often its members have gone from no leader to one
        self.is_ready = False
        self.waits: list[str] = []  # stacks at which a serving loop blocked on the disk
        self.member_id = 0  # of the member that it is meant to run
        self.is_out = False  # not a member at the moment
        self.is_shadow = False  # it starts with `--shadow`
        self.is_replica = False  # it starts with `--replica`
        self.has_lost_data = False  # its disk was emptied or rolled back under its member
        self.disk_fails_until = -math.inf
        self.stutters = False  # it is paused again and again, though not for long enough to be given up
        self.led_harmed_at = -math.inf  # when it last led while it or the network had a fault
        self.lacked_room_at: dict[str, float] = {}  # when a client's watch last waited for the memory budget
        self.is_starved = False  # it gets so little CPU that nothing is expected of it
        self.segment_bytes = 64 << 10
        self.is_removed = False  # its member has learned that it was removed
        self.settings: dict[str, object] = {}  # for the current member
        self.shared_settings: dict[str, object] = {}  # those of the whole cluster
        self.own_settings: dict[str, object] = {}  # for every member on this machine
        self.started_among = ""  # the `--initial-cluster` of its latest process
        self.exit_code: int | None = None
        self.is_ending = False  # it was told to stop, and a hanging disk may hold it up
        self.goes_on = False  # a start was requested while it was stopping
        self.failure: BaseException | None = None
        self.on_exit: Callable[[Machine], object] = lambda machine: None  # requests a restart
        self.on_line: Callable[[Machine, int, bytes], object] = lambda machine, level, line: None
        self.compactable: Callable[[], float] = lambda: math.inf  # the checks need the history behind it
        self._step_seconds = 0.0
        self._stalled: Callable[[], None] | None = None  # ends the stall of applying
        self._is_intercepted = False
        self._lost: list[tuple[object, object]] = []
        self._end: Callable[[int], None] | None = None

    def __str__(self) -> str:
        if self.member is None:
            return f"{self.name} is down: {self.failure!r}"
        node = self.member.consensus.node
        return (
            f"{self.name} is {node.id:x}, {node.role.name} in term {node.term}, led by {node.lead:x}; "
            f"log to {node.last_index}, committed {node.committed_index}, "
            f"applied {self.member.applied_index}; {node.config}; "
            f"{'serves' if self.is_ready else 'does not serve'}"
        )

    # State and start

    @property
    def peer_url(self) -> str:
        return f"http://{self.name}:{PEER_PORT}"

    @property
    def data_dir(self) -> str:
        return str(self.disk.root / "etcd")

    @property
    def wal_dir(self) -> str:
        """The value of `--wal-dir`."""
        name = self.own_settings.get("wal_dir")
        return f"{self.disk.root}/{name}" if name else ""

    @property
    def is_up(self) -> bool:
        return self.around is not None

    @property
    def is_closing(self) -> bool:
        """Whether its member has ceased to take part, and only closes its files."""
        return self.member is not None and self.member.consensus._ended

    @property
    def is_sound(self) -> bool:
        """Whether its member serves, and no fault keeps it from doing its part."""
        around, disk = self.around, self.disk
        return (
            around is not None
            and self.is_ready
            and not self._is_intercepted
            and not (self.is_ending or self.is_starved or self._stalled is not None or around.loop.is_held_up)
            and (self.stutters or not around.loop.suspended)
            and not (disk.is_full or disk.is_small or disk.is_broken or disk.hangs or disk.is_slow)
            and disk.cut_after < 0
            and disk.failing_sync is None
            and around.slow_syncs_end <= around.world.now
        )

    def stored_members(self) -> Sequence[Listed]:
        """The member list that its database has on disk."""
        if self.member is None or not self.is_sound or self.member.installer.in_progress:
            return []
        pinned = self.member.backend.pin()
        try:
            return sorted(from_json(value)[0] for _, value in pinned.scan(MEMBERS, b""))
        finally:
            pinned.close()

    def check_snapshot(self) -> None:
        """Raise Violation if its member has forgotten entries for which it could send no snapshot."""
        log = self.member.consensus._storage if self.member is not None else None
        if log is not None and log.snapshot().index < log.first_index() - 1:
            raise Violation(f"{self.name} has trimmed its log beyond its snapshot, at {self.world.now:.3f}")

    def check_configuration(self) -> None:
        """Raise Violation if a member that has applied everything counts other voters than it lists."""
        member = self.member
        if member is None or member.applied_index != member.committed_index:
            return
        counted = member.consensus.node.config.conf_state()
        listed = (
            [each.id for each in member.cluster.voters()],
            [each.id for each in member.cluster.learners()],
        )
        if (sorted(counted.voters), sorted(counted.learners)) != listed:
            raise Violation(f"raft's members differ from the list at {self.name}, at {self.world.now:.3f}")

    def start(self) -> None:
        assert self.around is None, "one member at a time"
        self.power_back()
        self.is_ready, self.exit_code, self.failure = False, None, None
        self.is_ending = self.goes_on = False
        self.started_among = str(self.settings.get("initial_cluster", ""))

        def log(level: int, line: bytes) -> None:
            if not around.files.dead:  # else the power is gone, and only the simulated process unwinds
                self.on_line(self, level, line)

        around = self.around = Surroundings(self, self.world, log)
        around.loop.step_seconds = self._step_seconds
        around.loop.call_soon(self._run, around, self._config())

    def _config(self) -> ServerConfig:
        client, peer = parse_urls([f"http://{self.client_address}"]), parse_urls([self.peer_url])
        config = ServerConfig(
            name=self.name,
            data_dir=self.data_dir,
            listen_client_urls=client,
            advertise_client_urls=client,
            listen_peer_urls=peer,
            initial_advertise_peer_urls=peer,
        )
        settings = self.shared_settings | self.own_settings | self.settings | {"wal_dir": self.wal_dir}
        settings |= {"shadow": True, "autopilot": False} if self.is_shadow else {}
        return replace(config, **settings, replica=self.is_replica)

    def _run(self, around: Surroundings, config: ServerConfig) -> None:
        task = around.loop.create_task(run(config, _Host(self, around)))
        task.add_done_callback(lambda done: self._ended(around, done))

    def _ended(self, around: Surroundings, task: asyncio.Task[int]) -> None:
        self.exit_code = task.result()
        self.world.after(0.0, self._exited, around)

    def _exited(self, around: Surroundings) -> None:
        if around is self.around:
            self.kill()
            if self.exit_code or self.goes_on:
                self.on_exit(self)

    # Stops and failures

    def stop(self) -> None:
        """SIGTERM."""
        self.is_ending = True
        if self._end is not None:
            self._end(0)
        else:
            self.kill()

    def set_end(self, end: Callable[[int], None] | None) -> None:
        self._end = end

    def kill(self) -> None:
        """SIGKILL: the kernel closes the process's files and connections."""
        around = self._gone()
        if around is not None:
            for server in around.servers:
                server.close()

    def lose_power(self) -> None:
        """Cut the power. Peers are not notified, and unsynced data may be lost."""
        around = self._gone()
        if around is not None:
            for server in around.servers:
                self._lost += [(connection, server) for connection in server.vanish()]
        self.disk.lose_power()

    def empty(self) -> None:
        """Erase the disk."""
        assert self.around is None, "not under a member that runs"
        self.is_removed = self.has_lost_data = False
        self.disk.empty()

    def heal(self) -> None:
        """End all faults of this machine. A member that is down stays down."""
        disk = self.disk
        disk.is_full = disk.is_broken = False
        disk.end_hang()
        disk.failing_sync, disk.log_delay_seconds = None, 0.0
        disk.cut_after = -1
        disk.size_bytes = PLENTY_BYTES
        disk.be_quick()
        self.disk_fails_until = min(self.disk_fails_until, self.world.now)
        self.end_stutter()
        self.apply_again()
        self.intercept(None)
        if self.around is None:
            self.power_back()
        elif self.around.loop.suspended:
            self.around.resume()

    def end_stutter(self) -> None:
        """End a stutter or a starvation.

        A slow machine that has stuttered gets the usual speed. It barely keeps up with the load, so its
        backlog would make the fault last.
        """
        if self.stutters:
            self.stutters, self.turn_seconds = False, TURN_SECONDS
            if self.around is not None:
                self.around.loop.turn_seconds = TURN_SECONDS
        self.starve(0.0)

    def starve(self, step_seconds: float) -> None:
        """Let each step of its loop take this much longer, also after a restart. 0 ends that."""
        self.is_starved, self._step_seconds = bool(step_seconds), step_seconds
        if self.around is not None:
            self.around.loop.step_seconds = step_seconds

    def intercept(self, route: Callable[[Message, Callable[[], None]], None] | None) -> None:
        """Give each raft message of this start to `route`, with a function that sends it. None ends that."""
        if self.member is None:
            return
        transport = self.member.transport
        send = partial(type(transport).send, transport)

        def route_each(messages: Sequence[Message]) -> None:
            for message in messages:
                route(message, partial(send, [message]))

        self._is_intercepted = route is not None
        transport.send = route_each if self._is_intercepted else send

    def stall_applying(self) -> None:
        """Let the next entry take until `apply_again`, while the log goes on."""
        if self.member is None or self.around is None or self._stalled is not None:
            return
        consensus, loop = self.member.consensus, self.around.loop
        apply, is_held = consensus._apply, False

        def apply_slowly(entry: Entry) -> bool:
            nonlocal is_held
            is_held = apply(entry)
            return False

        def end() -> None:
            consensus._apply = apply
            if is_held:
                loop.call_soon(consensus.resume)

        consensus._apply, self._stalled = apply_slowly, end

    def apply_again(self) -> None:
        end, self._stalled = self._stalled, None
        if end is not None:
            end()

    @property
    def drags(self) -> bool:
        """Whether it may lead on, as slowly as it runs."""
        return self.is_starved or self._stalled is not None

    def ended_with(self, error: BaseException) -> None:
        if isinstance(error, Forgotten):  # it has recorded that as its last act, when blocking is harmless
            self.waits = [wait for wait in self.waits if "in note\n" not in wait]

    def power_back(self) -> None:
        """Restore the power, which resets the connections left from before."""
        lost, self._lost = self._lost, []
        for connection, server in lost:
            connection.broken(server)

    def _cut(self) -> None:
        """The power has failed in the middle of a change to the disk."""
        if self.around is not None:
            self.around.files.dead = True
            self.world.after(0.0, self.lose_power)

    def forget_member(self) -> None:
        """Forget a member that has ended, and the faults that were planted in it."""
        self.member = self._stalled = None
        self.is_ready = self._is_intercepted = False

    def _gone(self) -> Surroundings | None:
        around, self.around = self.around, None
        self._end = None
        self.forget_member()
        if around is not None:
            self.uptime = around.loop.time()
            around.kill()
        return around


class _Host:
    """`server.host.Host` of a simulated process."""

    def __init__(self, machine: Machine, around: Surroundings) -> None:
        self._machine = machine
        self._around = around

    def descriptors(self) -> int:
        return 4096

    def passed_sockets(self) -> list[socket.socket]:
        return []

    def started(self, loop: asyncio.AbstractEventLoop, end: Callable[[int], None]) -> None:
        self._machine.set_end(lambda code: self._around.loop.call_soon(end, code) and None)

    def loaded(self) -> None: ...

    def ready(self) -> None:
        self._machine.is_ready = True

    def failed(self, error: BaseException) -> None:
        self._machine.failure = error
        self._machine.ended_with(error)
