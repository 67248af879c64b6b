"""Sets up the soak's three members with TLS, users, the autopilot and the archive, each on its own volume."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import cycle
from pathlib import Path

import pyetcd
from bench.faults import firewall, in_group
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.clusters.rpc import Client, Tls
from tests.soak import load
from tests.support.certificates import Authority
from tests.support.volumes import KINDS, Volume, mounted

VOLUME_BYTES = 1 << 30
RETENTION_SECONDS = 600
# The timers are the defaults. The log and the archive are short, so that they turn over many times.
FLAGS = {
    "autopilot": "true",
    "archive_base_interval": "3m",
    "archive_retention": f"{RETENTION_SECONDS}s",
    "bcrypt_cost": 4,
    "max_wals": 2,
    "snapshot_count": 2000,
    "snapshot_catchup_entries": 1000,
}


class Site:
    """The cluster and its surroundings. The process must have a network namespace of its own."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.archive = directory / "archive"
        self.cluster = Cluster(directory, [OURS] * 3, archive=self.archive, **FLAGS)
        self.volumes: dict[Member, Volume] = {}
        self._authority = Authority(directory / "tls", days=365)
        self.root = self.issue("root")
        self.nameless = self.issue("")  # for clients that log in with a password

    @contextmanager
    def running(self) -> Iterator[None]:
        members = self.cluster.members
        with ExitStack() as undo:
            for member, kind in zip(members, cycle(KINDS)):
                home = self.directory / member.name
                home.mkdir()
                self.volumes[member] = undo.enter_context(mounted(home, kind, VOLUME_BYTES))
                member.data = self.volumes[member].path / member.data.name
                member.before = in_group(member.peer_port)
                self.secure(member)
            undo.enter_context(firewall(member.peer_port for member in members))
            undo.enter_context(self.cluster)
            load.prepare(members[0], self.nameless)
            yield

    def issue(self, name: str) -> Tls:
        """Issue a certificate for a user or a member."""
        files = self._authority.issue(name, ["127.0.0.1"], file=f"for-{name}", days=(-1, 365))
        return Tls(self._authority.ca, *files)

    def secure(self, member: Member) -> None:
        """Make a member demand certificates of its clients and peers. Its own `client` acts as root."""
        tls, address = self.issue(member.name), f"127.0.0.1:{member.port}"
        for side in ("", "peer-"):
            member.flags |= {
                f"{side}trusted-ca-file": str(tls.cacert),
                f"{side}cert-file": str(tls.cert),
                f"{side}key-file": str(tls.key),
                f"{side}client-cert-auth": "true",
            }
        member.flags |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"https://{address}")
        member.peer_url = member.listen_peer_url = f"https://127.0.0.1:{member.peer_port}"
        member.client.close()
        member.client = Client(address, tls=self.root)

    def connect(self, tls: Tls, members: Sequence[Member] = ()) -> pyetcd.Client:
        """Return a client for these members, or for all."""
        endpoints = [f"127.0.0.1:{member.port}" for member in members or self.cluster.members]
        return pyetcd.connect(endpoints, **tls._asdict())
