"""Runs one fault in one cluster of three, in its own namespaces, until the bystanders' view has settled."""

from __future__ import annotations

import fcntl
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import grpc

from bench.faults import firewall, in_group
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.comparison.checks import Checks
from tests.comparison.faults import cause
from tests.comparison.go_clients import GoClients
from tests.comparison.syncs import Syncs
from tests.comparison.unknown_client import UnknownClient
from tests.comparison.views import View
from tests.surroundings.namespaces import run_isolated

SETTLE_SECONDS = 15.0  # longer than any delay of a warning that the manual allows
HANG_SECONDS = 900  # includes the wait for other scenes to start
LOOKS_MAX = 8
WRITE_PAUSE_SECONDS = 1.0


class Bystanders(Protocol):
    def look(self) -> View: ...


def settled_view(directory: Path, fault: str, program: str, flags: dict[str, str]) -> View:
    """Play a scene, and leave its logs and views in `directory`. Raises if it cannot finish."""
    directory.mkdir(parents=True)
    run_isolated(_play, directory, fault, program, flags, seconds=HANG_SECONDS)
    return {name: set(facts) for name, facts in json.loads((directory / "settled.json").read_text()).items()}


def _play(directory: Path, fault: str, program: str, flags: dict[str, str]) -> None:
    # A start takes the most CPU time, so scenes in one folder take turns at it.
    turn = os.open(directory.parent, os.O_RDONLY)
    fcntl.flock(turn, fcntl.LOCK_EX)
    role, _, kind = fault.partition("-")
    cluster = Cluster(
        directory, [program] * 3, proxied=kind == "mute", watch_progress_notify_interval="2s", **flags
    )
    for each in cluster.members:
        each.before = in_group(each.peer_port)
        each.data = Path("/run", each.name)  # in memory, so that no other disk is slow
    syncs = Syncs()
    with firewall(each.peer_port for each in cluster.members), cluster:
        member, peer, third = cluster.members
        leader = member if role == "leader" else third
        cluster.move_leader(leader)
        member.client.put(b"busy", b"")
        bystanders: dict[str, Bystanders] = {
            "Go, ": GoClients(member, cluster.members),
            "check: ": Checks(member),
            "unknown client: ": UnknownClient(member),
            "check of a peer: ": Checks(peer),
            "unknown client of a peer: ": UnknownClient(peer),
        }
        cluster.wait_revision(peer.client.put(b"busy", b""))
        cluster.move_leader(leader)  # in case a busy machine has caused an election
        cause(kind, cluster, member, syncs)
        os.close(turn)
        keys = [b"busy"]
        threading.Thread(target=_keep_writing, args=(peer, keys), daemon=True).start()
        time.sleep(SETTLE_SECONDS)
        keys += [b"quiet", b"quiet too"]
        _look_until_settled(bystanders)


def _keep_writing(member: Member, keys: list[bytes]) -> None:
    while True:
        for key in keys:
            with suppress(grpc.RpcError):
                member.client.put(key, b"", seconds=2)
        time.sleep(WRITE_PAUSE_SECONDS)


def _look_until_settled(bystanders: dict[str, Bystanders]) -> None:
    """Write each view to a file. The first that equals its predecessor is settled.json."""
    previous: View = {}
    for number in range(LOOKS_MAX):
        with ThreadPoolExecutor(len(bystanders)) as threads:
            looks = {prefix: threads.submit(each.look) for prefix, each in bystanders.items()}
        view = {
            prefix + name: facts for prefix, look in looks.items() for name, facts in look.result().items()
        }
        changed = [name for name in view if view[name] != previous.get(name)]
        Path(f"{number if changed else 'settled'}.json").write_text(
            json.dumps(view, default=sorted, indent=1)
        )
        if not changed:
            return
        previous = view
    raise AssertionError(f"these have not settled: {changed}")
