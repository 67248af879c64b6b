"""Runs this package's programs behind balancers, at a member that is then cut off."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from tests.clusters.balancer import Balancer
from tests.clusters.cluster import Cluster
from tests.clusters.cluster_leases import grant, leases
from tests.clusters.programs import OURS
from tests.clusters.proxies import State
from tests.support.waiting import HANG_SECONDS, until

Command = Sequence[str | Path]

TTL_SECONDS = 30  # a renewal may come after a third of it, and wait for 7 s before it fails
ERRORS_OF_ETCD = ("etcdserver: no leader", "etcdserver: request timed out")


class Program:
    def __init__(self, command: Command, port: int, directory: Path, stack: ExitStack) -> None:
        self.balancer = stack.enter_context(closing(Balancer(port)))
        self._output = directory / f"program-{self.balancer.address}"
        with self._output.open("w") as output:
            self._process = subprocess.Popen(
                [*command, f"http://{self.balancer.address}"], stdin=subprocess.PIPE, stdout=output, text=True
            )
        stack.enter_context(self._process)
        stack.callback(self._process.kill)

    def tell(self, *lines: str) -> None:
        print(*lines, sep="\n", file=self._process.stdin, flush=True)

    def said(self, *beginnings: str) -> list[str]:
        return [line for line in self._output.read_text().splitlines() if line.startswith(beginnings)]

    def wait_for(self, count: int, *beginnings: str) -> list[str]:
        """Wait for so many lines with one of these beginnings, and return all such lines."""
        until(lambda: len(self.said(*beginnings)) >= count, str(beginnings), details=self._output.read_text)
        return self.said(*beginnings)

    def read(self, *keys: str) -> list[str]:
        """Read the keys at once, and return the line with each outcome."""
        before = len(self.said("got", "error get"))
        self.tell(*(f"get {key}" for key in keys))
        return self.wait_for(before + len(keys), "got", "error get")[before:]


class Scene:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self.cluster = stack.enter_context(Cluster(directory, [OURS] * 3, proxied=True, unsafe_no_fsync=True))
        self.victim, self.leader, _ = self.cluster.members
        self.cluster.move_leader(self.leader)
        self.leader.client.put(b"watched", b"before")

    def connect(self, command: Command) -> Program:
        program = Program(command, self.victim.port, self._directory, self._stack)
        assert program.read("watched") == ["got before"]
        return program

    def strand(self) -> None:
        self.cluster.isolate(self.victim, State.STALLED)
        assert self.victim.output.wait("this member is stranded", HANG_SECONDS)


def check_survival(scene: Scene, command: Command) -> None:
    """Check that a program is asked to reconnect, does so, and keeps its lease and its watch."""
    program, healthy = scene.connect(command), scene.leader.client
    program.tell(f"hold held {TTL_SECONDS}")
    program.wait_for(1, "event")
    program.balancer.port_after_goaway = scene.leader.port  # some clients would leave before they are asked
    connections = program.balancer.connections

    scene.strand()
    healthy.put(b"watched", b"during")
    unrenewed = grant(healthy, TTL_SECONDS)
    program.read("watched")
    until(
        lambda: unrenewed not in leases(healthy), "the end of a lease that nobody renews", pause_seconds=0.5
    )
    assert program.balancer.goaways, "it was not asked to reconnect"
    assert program.balancer.connections > connections, "it did not reconnect"
    assert healthy.get(b"held") == b"held", program.said("error")
    assert program.read("watched") == ["got during"], program.said("error")

    scene.cluster.heal()  # a watch that does not move has waited on the old connection
    healthy.put(b"watched", b"after")
    program.wait_for(1, "event after")
    assert program.said("event") == ["event before", "event during", "event after"], program.said("event")
    for error in program.said("error"):
        assert error.startswith(("error renewal", "error get")), error
        assert error.endswith(ERRORS_OF_ETCD), error
