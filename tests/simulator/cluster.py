"""A cluster of simulated machines, with the means to start and heal them."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from pathlib import Path

from simulator.archive_store import SimulatedStore
from simulator.machine import Machine
from simulator.network import Network
from simulator.world import World

CLIENTS = "10.0.1.1"  # the machine that clients run on
START_SECONDS = 20.0
RESTART_SECONDS = 1.0
LOOK_SECONDS = 0.01
REMOVED = b"data-dir used by this member must be removed"
NOISE = (
    "closed TCP ",
    "dropped internal Raft message ",
    "lost TCP ",
    "peer became ",
    "prober ",
    "simple token ",
    "waiting for ReadIndex ",
)


class Cluster:
    """Starts `size` members. `settings` are `ServerConfig` fields for all of them. `quotas` optionally gives
    each its own quota in bytes."""

    def __init__(
        self, world: World, root: Path, size: int, settings: dict[str, object], quotas: Sequence[int] = ()
    ) -> None:
        self.world = world
        self.network = Network(world)
        self.settings = settings
        self.archive = SimulatedStore()
        self.machines = [
            Machine(world, self.network, f"10.0.0.{at}", root / f"machine-{at}") for at in range(1, size + 1)
        ]
        self.lines: list[tuple[float, str, int, bytes]] = []
        self.lost: Machine | None = None  # its disk was emptied; it has to be removed and added again
        self.replaced: Machine | None = None  # the machine being replaced, lost or healthy
        for machine, quota in zip(self.machines, quotas, strict=False):
            machine.own_settings["quota_backend_bytes"] = quota
        initial = ",".join(f"{machine.name}={machine.peer_url}" for machine in self.machines)
        for machine in self.machines:
            machine.on_line = self._line
            machine.on_exit = self._restart
            machine.settings = {"initial_cluster": initial}
            self.start(machine)

    def start(self, machine: Machine) -> None:
        """Start a member unless one runs or the machine is out. If one is stopping, start after it."""
        if machine.is_up or machine.is_out:
            machine.goes_on = machine.is_ending
            return
        machine.settings.update(self.settings)
        machine.start()

    def _restart(self, machine: Machine) -> None:
        """Restart a failed member after a delay, as a service manager would."""
        self.world.after(RESTART_SECONDS, self.start, machine)

    def _line(self, machine: Machine, level: int, line: bytes) -> None:
        self.lines.append((self.world.now, machine.name, level, line))
        if REMOVED in line:
            machine.is_removed = True

    def until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Advance time until `holds()`, at most by `seconds`. Return whether it holds."""
        world, end = self.world, self.world.now + seconds
        while not holds():
            if world.now >= end:
                return False
            world.advance(min(world.now + LOOK_SECONDS, end))
        return True

    @property
    def names(self) -> list[str]:
        return [machine.name for machine in self.machines]

    def heal(self) -> None:
        """Repair all links and disks, and start all machines."""
        self.network.heal()
        for machine in self.machines:
            machine.disk.is_full = machine.disk.is_broken = machine.disk.hangs = False
            machine.disk.cut_after = -1
            machine.disk.be_quick()
            if machine.around is None:
                machine.power_back()
            elif machine.around.loop.suspended:
                machine.around.resume()
            self.start(machine)

    def story(self) -> list[str]:
        """Return the members' log lines, without the noise about unreachable peers."""
        told = []
        for now, name, _, line in self.lines:
            fields = json.loads(line)
            message, level = fields.pop("msg"), fields.pop("level")
            if not message.startswith(NOISE):
                rest = {key: value for key, value in fields.items() if key not in ("ts", "caller")}
                told.append(f"{now:9.4f} {name} {level}: {message} {json.dumps(rest) if rest else ''}")
        return told
