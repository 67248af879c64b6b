"""The conditions that the doctor's proof draws from, and how to bring each about on real members."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

import pyetcd
from pyetcd.explore.fetching import scrape
from pyetcd.explore.metrics import Scrape
from pyetcd.net.endpoints import Target
from pyetcd.proto.rpc_pb2 import AlarmRequest, AlarmResponse, AlarmType
from pyetcd.tools.doctor.checks import surroundings
from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.clusters.programs import GO, GO36, OURS
from tests.clusters.proxies import State
from tests.support.certificates import Authority
from tests.support.clusters.corruption import changed_behind_its_back
from tests.support.ports import free_port

SECONDS = 90
PRECIOUS = b"the precious value"


def metrics_of(member: Member) -> Scrape:
    return scrape(Target(member.client_url), None, SECONDS)


def damage_page(member: Member) -> None:
    """Overwrite PRECIOUS in the file of a member, which may be running."""
    path = member.data / "member/snap/db"
    until(lambda: PRECIOUS in path.read_bytes(), "the commit", SECONDS)
    with path.open("r+b") as file:
        content, at = file.read(), 0
        while (at := content.find(PRECIOUS, at + 1)) > 0:
            file.seek(at)
            file.write(b"THE")


def preload(member: Member, name: str) -> None:
    """Replace the syncs of a member, which has not started, with those of a C file."""
    source, library = Path(__file__).with_name(f"{name}.c"), member.directory / f"{name}.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    member.kind, member.variables["LD_PRELOAD"] = OURS, str(library)
    member.flags["unsafe-no-fsync"] = "false"


def hang_disk(member: Member, only_the_log: bool = False) -> Callable[[], None]:
    """Return the function that ends the hang. The member needs `hanging_syncs`."""
    (mark := member.directory / f"hang-{member.process.pid}{'-log' * only_the_log}").touch()
    return mark.unlink


@dataclass
class Condition:
    """The first member leads and stays sound. `mend` does what the comments of a cure ask of a person."""

    cluster: Cluster
    victim: Member
    endpoints: list[str]
    stack: ExitStack
    undo: list[Callable[[], object]] = field(default_factory=list)

    checks = frozenset[str]()
    costs_a_voter = False  # two of these would leave no majority
    timeout = SECONDS  # of the doctor's requests
    is_replaced = False  # the cure has `member replace`, so the victim is started anew

    def prepare(self) -> None:
        """Runs before the members start."""

    def bring_about(self) -> None:
        """Returns once the condition holds."""

    def mend(self) -> None:
        for step in self.undo:
            step()

    def connect(self, member: Member) -> pyetcd.Client:
        return self.stack.enter_context(pyetcd.connect(member.client_url, timeout=SECONDS))

    def give(self, endpoint: str) -> None:
        self.endpoints.append(endpoint)
        self.undo.append(lambda: self.endpoints.remove(endpoint))

    def restart_later(self, kind: str | None = None) -> None:
        self.undo += [self.victim.stop, lambda: self.cluster.restart(self.victim, kind)]

    def await_absence(self) -> None:
        def is_missed(by: Member) -> bool:
            return sum(value for _, value in metrics_of(by).series("etcd_network_active_peers")) < 2

        until(lambda: all(map(is_missed, self.cluster.others(self.victim))), "its absence", SECONDS)


class OldVersion(Condition):
    checks = frozenset({"versions"})

    def prepare(self) -> None:
        self.victim.kind = GO36
        self.restart_later(GO)


class EndingCertificate(Condition):
    checks = frozenset({"certificates"})

    def prepare(self) -> None:
        authority = Authority(self.cluster.directory / "authority", days=100)
        cert, key = authority.issue("member", ["127.0.0.1"], days=(-300, 20))
        urls = f"{self.victim.client_url},https://127.0.0.1:{free_port()}"
        self.victim.kind = OURS
        self.victim.flags |= {"cert-file": str(cert), "key-file": str(key), "listen-client-urls": urls}
        self.undo.append(lambda: authority.issue("member", ["127.0.0.1"], days=(-1, 100)))


class SlowNetwork(Condition):
    checks = frozenset({"network"})

    def prepare(self) -> None:
        """Ten recorded round trips take two minutes, so two suffice here."""
        self.cluster.network.delay_probes(self.victim.name, 0.3)
        patch = self.stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(surroundings, "ROUND_TRIPS", surroundings.ROUND_TRIPS._replace(count_min=2))
        self.undo += [self.cluster.heal, patch.undo]

    def bring_about(self) -> None:
        leader, name = self.cluster.members[0], surroundings.ROUND_TRIPS.histogram
        to = f"{self.cluster.id_of(self.victim):x}"
        until(lambda: metrics_of(leader).slower_than(name, 0.1024, To=to) >= 2, "slow probes", SECONDS)


class SlowDisk(Condition):
    checks = frozenset({"disk"})

    def prepare(self) -> None:
        preload(self.victim, "slow_syncs")
        self.undo.append(lambda: self.victim.flags.update({"unsafe-no-fsync": "true"}))
        self.restart_later()

    def bring_about(self) -> None:
        (self.cluster.directory / f"slow-{self.victim.process.pid}").touch()
        client, name = self.connect(self.victim), surroundings.SYNCS.histogram
        while (told := metrics_of(self.victim)).slower_than(name, 0.064) < 2 + told.whole(
            f"{name}_count"
        ) / 2:
            client.put("slow", "")


class FailingArchive(Condition):
    checks = frozenset({"archive"})

    def prepare(self) -> None:
        self.place, leader = self.cluster.directory / "archive", self.cluster.members[0]
        leader.kind = OURS
        leader.flags |= {"archive": str(self.place), "archive-interval": "100ms"}

    def bring_about(self) -> None:
        leader = self.cluster.members[0]
        until(lambda: metrics_of(leader).value("pyetcd_archive_healthy") == 1, "a base", SECONDS)
        gone = self.place.rename(self.cluster.directory / "gone")
        self.place.touch()
        self.connect(leader).put("unarchived", "")
        until(lambda: metrics_of(leader).value("pyetcd_archive_healthy") == 0, "its failure", SECONDS)
        self.undo += [self.place.unlink, lambda: gone.rename(self.place)]


class FullPrefix(Condition):
    checks = frozenset({"refusals"})

    def prepare(self) -> None:
        self.victim.kind = OURS
        for member in self.cluster.members:  # Go etcd ignores the variable, but would refuse the flag
            member.variables["ETCD_PREFIX_QUOTA"] = "/app/=10kB"

    def bring_about(self) -> None:
        client = self.connect(self.victim)
        with suppress(pyetcd.NoSpace):
            for number in range(100):
                client.put(f"/app/{number}", bytes(500))
        self.undo.append(lambda: client.delete("/app/", prefix=True))


class DeadEndpoint(Condition):
    checks = frozenset({"endpoints"})

    def bring_about(self) -> None:
        self.give(f"http://127.0.0.1:{free_port()}")


class OtherCluster(Condition):
    checks = frozenset({"clusters"})

    def bring_about(self) -> None:
        (directory := self.cluster.directory / "other").mkdir()
        other = self.stack.enter_context(Cluster(directory, [self.victim.kind], unsafe_no_fsync=True))
        self.give(other.members[0].client_url)


class UnstartedLearner(Condition):
    checks = frozenset({"learners"})

    def bring_about(self) -> None:
        self.connect(self.cluster.members[0]).cluster.add(f"http://127.0.0.1:{free_port()}", learner=True)


class DeadShadow(Condition):
    checks = frozenset({"trial"})

    def bring_about(self) -> None:
        shadow = self.cluster.announce(OURS, learner=True)
        shadow.flags["shadow"] = "true"
        self.cluster.join(shadow)
        self.cluster.members.remove(shadow)
        shadow.discard()


class FullDatabase(Condition):
    checks = frozenset({"alarms", "size", "compaction"})

    def prepare(self) -> None:
        for member in self.cluster.members:
            member.flags["quota-backend-bytes"] = "4000000"

    def bring_about(self) -> None:
        client = self.connect(self.cluster.members[0])
        with suppress(pyetcd.NoSpace):
            while True:
                client.put("busy", bytes(100_000))
        until(lambda: bool(client.maintenance.alarms()), "the alarm", SECONDS)


class CutOff(Condition):
    checks, costs_a_voter = frozenset({"quorum", "links"}), True

    def bring_about(self) -> None:
        self.cluster.isolate(self.victim, State.CUT)
        until(lambda: not self.victim.client.status().leader, "the loss of its leader", SECONDS)
        self.await_absence()
        self.undo.append(self.cluster.heal)


class Lagging(Condition):
    """The victim stays connected, but stores no entry. It is out of reach, so only the leader can tell."""

    checks, costs_a_voter = frozenset({"lag"}), True

    def prepare(self) -> None:
        preload(self.victim, "hanging_syncs")
        self.victim.flags["advertise-client-urls"] = f"http://127.0.0.1:{free_port()}"
        self.endpoints.remove(self.victim.client_url)

    def bring_about(self) -> None:
        self.undo.append(hang_disk(self.victim))
        self.connect(self.cluster.members[0]).delete("nothing")  # NOSPACE would refuse a put


class Down(Condition):
    checks, costs_a_voter, is_replaced = frozenset({"quorum"}), True, True

    def bring_about(self) -> None:
        self.victim.kill()
        self.await_absence()


class AwaitsHealing(Down):
    """The victim has lost its data and runs the autopilot, but the leader does not."""

    is_replaced, timeout = False, 5  # its client port accepts connections, and stays silent

    def bring_about(self) -> None:
        self.victim.stop()
        self.await_absence()
        self.spoil()
        self.victim.flags["autopilot"] = "true"
        self.cluster.begin_restart(self.victim, OURS)
        assert self.victim.output.wait("waiting to heal this member", SECONDS)

    def spoil(self) -> None:
        shutil.rmtree(self.victim.data)


class AwaitsHealingOfItsLog(AwaitsHealing):
    def spoil(self) -> None:
        shutil.rmtree(self.victim.data / "member/wal")

    def prepare(self) -> None:
        self.victim.kind = OURS


class AwaitsHealingOfAPage(AwaitsHealingOfItsLog):
    def spoil(self) -> None:
        damage_page(self.victim)


class DamagedPage(Down):
    checks = frozenset({"damage"})

    def prepare(self) -> None:
        self.victim.kind = OURS

    def bring_about(self) -> None:
        self.connect(self.victim).maintenance.defragment()  # a commit under way could leave the page unused
        damage_page(self.victim)

    def mend(self) -> None:
        super().bring_about()


class OtherData(Down):
    checks = frozenset({"hashes"})

    def prepare(self) -> None:
        self.victim.flags["feature-gates"] = "InitialCorruptCheck=false,CompactHashCheck=false"
        self.victim.flags["corrupt-check-time"] = "0s"  # with any check on, it would take itself out

    def bring_about(self) -> None:
        self.victim.stop()
        changed_behind_its_back(self.victim)
        self.cluster.restart(self.victim)

    def mend(self) -> None:
        super().bring_about()


class AlarmCorrupt(OtherData):
    checks = frozenset({"hashes", "alarms"})

    def bring_about(self) -> None:
        super().bring_about()
        id = self.cluster.id_of(self.victim)
        alarm = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=id, alarm=AlarmType.CORRUPT)
        self.cluster.members[0].client.ask("Maintenance/Alarm", alarm, AlarmResponse)


# Two conditions are brought about in this order, so that the first can still write.
CONDITIONS = (
    *(OldVersion, EndingCertificate, SlowNetwork, SlowDisk, FailingArchive, FullPrefix, DeadEndpoint),
    *(OtherCluster, DeadShadow, UnstartedLearner, FullDatabase, CutOff, Down, AwaitsHealing),
    *(AwaitsHealingOfItsLog, AwaitsHealingOfAPage, DamagedPage, OtherData, AlarmCorrupt, Lagging),
)
