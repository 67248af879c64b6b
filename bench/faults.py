"""Causes one fault in a cluster. That needs root, nftables and strace.

Packets are dropped only in a network namespace of this process's own. All members share its loopback
interface, so each runs in a group of its own, by which the firewall tells who opened a connection.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle
from threading import Event

import grpc

from bench.cluster import Member
from bench.servers import ServerFailed
from pyetcd.proto.rpc_pb2 import MoveLeaderRequest

FAULTS = {
    "none": "nothing fails",
    "move": "the leadership is transferred",
    "leader-stop": "the leader is restarted",
    "leader-kill": "the leader is killed",
    "leader-freeze": "the leader freezes",
    "leader-disk": "the leader's disk hangs",
    "leader-slowdisk": "the leader's disk is slow",
    "leader-stall": "the disks stall in turn, the leader's first",
    "leader-starve": "the leader is starved of CPU",
    "leader-cut": "the leader is cut off",
    "leader-loss": "the leader loses packets",
    "follower-stop": "a follower is restarted",
    "follower-kill": "a follower is killed",
    "follower-freeze": "a follower freezes",
    "follower-disk": "a follower's disk hangs",
    "follower-slowdisk": "a follower's disk is slow",
    "follower-stall": "the disks stall in turn, a follower's first",
    "follower-cut": "a follower is cut off",
    "follower-link": "a follower's link to the leader is cut",
    "follower-loss": "a follower loses packets",
}
DOWN_SECONDS = 3.0
LOSS_PERCENT = 20
SLOW_SYNC_MS = 600
HUNG_SYNC_MS = 3_600_000
STALL_SECONDS, BETWEEN_STALLS_SECONDS = 3.0, 2.0
STARVED_SECONDS, RUNNING_SECONDS = 0.45, 0.05
CLONE_NEWNET = 0x40000000  # from linux/sched.h


def enter_own_network() -> None:
    """Move this thread, and what it starts from now on, into a new network namespace. Exit if that fails."""
    if missing := [tool for tool in ("ip", "nft", "setpriv", "strace") if shutil.which(tool) is None]:
        raise SystemExit(f"Causing faults needs these programs on the PATH: {', '.join(missing)}")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise SystemExit(f"Causing faults needs root: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def in_group(number: int) -> list[str]:
    """Return the words that run a command in a group. A member's group has the number of its peer port."""
    return ["setpriv", f"--regid={number}", "--clear-groups"]


@contextmanager
def firewall(groups: Iterable[int]) -> Iterator[None]:
    """Mark each connection with the group that opened it. Enter this before the members start."""
    _nft("add table ip faults")
    try:
        for hook in ("input", "output"):
            _nft(f"add chain ip faults {hook} {{ type filter hook {hook} priority 0; }}")
        for number in groups:
            _nft(f"add rule ip faults output ct state new meta skgid {number} ct mark set {number}")
        yield
    finally:
        _nft("delete table ip faults")


def cause(fault: str, victim: Member, others: Sequence[Member], cleanup: ExitStack) -> None:
    """Cause one of FAULTS. If the victim is a follower, the first of `others` must be the leader."""
    peer_ports = [other.peer_port for other in others]
    match fault.rpartition("-")[2]:
        case "move":
            move_leader(victim, others[0])
        case "stop":
            victim.stop()
            _start_later(victim)
        case "kill":
            victim.kill()
            _start_later(victim)
        case "freeze":
            os.kill(victim.pid, signal.SIGSTOP)
        case "disk":
            cleanup.enter_context(_delayed_syncs(victim, HUNG_SYNC_MS))
        case "slowdisk":
            cleanup.enter_context(_delayed_syncs(victim, SLOW_SYNC_MS))
        case "stall":
            cleanup.enter_context(_in_background(partial(_stall_in_turn, [victim, *others])))
        case "starve":
            cleanup.enter_context(_in_background(partial(_starve, victim)))
        case "cut":
            drop_packets(links_between(victim.peer_port, peer_ports))
        case "link":
            drop_packets(links_between(victim.peer_port, peer_ports[:1]))
        case "loss":
            drop_packets(links_between(victim.peer_port, peer_ports), LOSS_PERCENT)


def move_leader(leader: Member, successor: Member) -> None:
    status = successor.status()
    if status is None:
        raise ServerFailed(f"{successor.name} does not respond")
    request = MoveLeaderRequest(targetID=status.header.member_id)
    with grpc.insecure_channel(leader.endpoint) as channel:
        channel.unary_unary("/etcdserverpb.Maintenance/MoveLeader")(request.SerializeToString(), timeout=10)


def _start_later(member: Member) -> None:
    time.sleep(DOWN_SECONDS)
    member.begin()


@contextmanager
def _in_background(work: Callable[[Event], None]) -> Iterator[None]:
    """Run `work` in a thread. It must return once its event is set."""
    is_over = Event()
    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(work, is_over)
        try:
            yield
        finally:
            is_over.set()
        running.result()


def _stall_in_turn(members: Sequence[Member], is_over: Event) -> None:
    for member in cycle(members):
        with _delayed_syncs(member, HUNG_SYNC_MS):
            is_over.wait(STALL_SECONDS)
        if is_over.wait(BETWEEN_STALLS_SECONDS):
            return


def _starve(member: Member, is_over: Event) -> None:
    while not is_over.wait(RUNNING_SECONDS):
        os.kill(member.pid, signal.SIGSTOP)
        is_over.wait(STARVED_SECONDS)
        os.kill(member.pid, signal.SIGCONT)


@contextmanager
def _delayed_syncs(member: Member, milliseconds: int) -> Iterator[None]:
    delay = ["--trace=fsync,fdatasync", f"--inject=fsync,fdatasync:delay_enter={milliseconds}ms"]
    with subprocess.Popen(["strace", "-fqq", "-o", os.devnull, *delay, f"--attach={member.pid}"]) as tracer:
        try:
            yield
        finally:
            tracer.kill()


def links_between(peer_port: int, others: Sequence[int]) -> list[tuple[int, int]]:
    """Return the links between one member and others, whichever has dialled. Clients use none of them."""
    return [link for other in others for link in ((peer_port, other), (other, peer_port))]


def drop_packets(links: Iterable[tuple[int, int]], percent: int = 100) -> None:
    """Drop packets in both directions. A link is a group, and a port that it dials."""
    rules = [
        f"add rule ip faults input meta l4proto tcp ct mark {group} "
        f"ct original proto-dst {port} numgen random mod 100 <= {percent - 1} drop"
        for group, port in links
    ]
    _nft("; ".join(rules))


def pass_packets() -> None:
    """Undo each `drop_packets`."""
    _nft("flush chain ip faults input")


def _nft(commands: str) -> None:
    subprocess.run(["nft", commands], check=True)
