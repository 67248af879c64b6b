"""Runs three members under load and faults, checks what they answer, and that their usage levels off.

Each round has one fault, and ends with checks of the history and of the hashes. A restart would hide a leak,
so the first member meets only faults that a process survives. The run needs root and nftables.
"""

from __future__ import annotations

import argparse
import random
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pyetcd
from bench.faults import enter_own_network
from tests.clusters.cluster_load import Load
from tests.clusters.history import Outcome
from tests.clusters.members import Member
from tests.soak import faults, like_kubernetes, load
from tests.soak.deployment import Site
from tests.soak.restoring import check_restore, unexpired
from tests.soak.usage import OF_DISK, Usage, growing, usage_of
from tests.support.own_faults import OWN_FAULT

FAULT_SECONDS = (3, 8, 25)  # on each side of the limits for a stall; the longest also needs a snapshot
CALM_SECONDS = 10
CLIENTS = 3
LEVELLING_SECONDS = 3600  # in a shorter run, the log and the caches still fill while the usage is judged
# The check of a history must see the creation of each key that is deleted in it.
SHORT_LIVED = (Load.prefix, like_kubernetes.EVENTS, "leased/", "lock/")


class Soak:
    """Plays the rounds, and keeps their totals."""

    def __init__(
        self, site: Site, root: pyetcd.Client, api_server: like_kubernetes.ApiServer, seed: int
    ) -> None:
        self._site = site
        self._cluster = site.cluster
        self._root = root
        self._api_server = api_server
        self._random = random.Random(seed)
        self._survivor = site.cluster.members[0]
        self._samples: dict[Member, list[Usage]] = {member: [] for member in site.cluster.members}
        self._faults = Counter[str]()
        self._deaths = Counter[str]()
        self._calls = Counter[Outcome]()

    def run(self, seconds: float) -> None:
        began, drawn = time.monotonic(), self._draw_faults()
        while (elapsed := time.monotonic() - began) < seconds:
            fault, victim, fault_seconds = next(drawn)
            role = "leader" if victim is self._cluster.leader() else "follower"
            print(
                f"{elapsed:.0f} s: {victim.name}, {role}, {fault.__name__} for {fault_seconds} s", flush=True
            )
            self._play(fault, victim, fault_seconds)
            self._check()
            member = self._random.choice(self._cluster.members)
            for step in load.STEPS:
                load.take(step, member, self._site.nameless)
        self._check()
        self._api_server.check_expiry()
        print("faults:", dict(self._faults))
        print("faults that ended their member:", dict(self._deaths))
        print("calls in checked histories:", {each.value: self._calls[each] for each in Outcome})
        print("steps of Kubernetes' load:", dict(self._api_server.steps))

    def growth(self) -> list[str]:
        """Describe what has not levelled off. Of a member that restarts, only its files can tell."""
        return [
            f"{member.name}: {found}"
            for member, samples in self._samples.items()
            for found in growing(samples, Usage._fields if member is self._survivor else OF_DISK)
        ]

    def unnoticed(self) -> list[str]:
        """Describe the faults that never took effect. A log with room in its file outlasts a full disk."""
        return [
            f"{each.__name__} ended no member" for each in faults.DEADLY if not self._deaths[each.__name__]
        ]

    def _draw_faults(self) -> Iterator[tuple[faults.Fault, Member, int]]:
        """Yield each kind once before any comes again."""
        kinds = faults.SURVIVABLE + faults.DEADLY
        while True:
            for fault in self._random.sample(kinds, len(kinds)):
                spared = [self._survivor] if fault in faults.DEADLY else []
                victim = self._random.choice(self._cluster.others(*spared))
                yield fault, victim, self._random.choice(FAULT_SECONDS)

    def _play(self, fault: faults.Fault, victim: Member, seconds: float) -> None:
        """Cause a fault under load. The others must serve on, and one linear history must explain all."""
        for prefix in SHORT_LIVED:
            self._root.delete(prefix, prefix=True)
        clients = Load(self._cluster, clients=CLIENTS, seed=self._random.getrandbits(20))
        with clients, self._api_server.working():
            clients.wait_writes()
            with fault(self._site, victim):
                clients.pause(seconds)
                clients.wait_writes(CLIENTS)
            clients.pause(CALM_SECONDS / 2)
            if fault in faults.DEADLY and not victim.running:
                assert fault is faults.killed or victim.wait_end() == 1, f"a crash:\n{victim.log_end()}"
                self._deaths[fault.__name__] += 1
                self._cluster.restart(victim)
            clients.pause(CALM_SECONDS)
        print(f"  {clients.report}")
        self._faults[fault.__name__] += 1
        self._calls += clients.outcomes()

    def _check(self) -> None:
        for member, samples in self._samples.items():
            assert member.running, f"{member.name} has exited:\n{member.log_end()}"
            own_fault = OWN_FAULT.search(member.log.read_text())
            assert not own_fault, f"{member.name} has logged: {own_fault[0]}"
            samples.append(usage_of(member))
            print(f"  {member.name} {samples[-1]}", flush=True)
        self._cluster.same_hashes()
        self._api_server.check()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("seconds", type=float, help=f"the usage is judged from {LEVELLING_SECONDS} on")
    parser.add_argument("--seed", type=int, default=random.getrandbits(20), help="draws the faults")
    given = parser.parse_args()
    enter_own_network()
    site = Site(Path(tempfile.mkdtemp(prefix="pyetcd-soak-")))
    print(f"seed {given.seed}; after a failure, the members' logs stay in {site.directory}", flush=True)
    with site.running():
        with site.connect(site.root) as root, site.connect(site.issue(like_kubernetes.USER)) as client:
            like_kubernetes.add_user(root)
            soak = Soak(site, root, like_kubernetes.ApiServer(client, given.seed), given.seed)
            soak.run(given.seconds)
        print(f"the archive has restored all {check_restore(site)} keys")
    if given.seconds < LEVELLING_SECONDS:
        print("passed, but the run was too short to show whether the usage levels off")
    elif complaints := soak.growth() + soak.unnoticed() + unexpired(site):
        raise SystemExit("\n".join(["FAILED", *complaints]))
    else:
        print("passed: memory, descriptors, threads and files have levelled off")
    shutil.rmtree(site.directory)


if __name__ == "__main__":
    main()
