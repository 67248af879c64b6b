"""Runs a cluster of pyetcd and real etcd members, changes its membership, and injects faults."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from types import TracebackType

import grpc

from pyetcd.proto.rpc_pb2 import HashKVResponse
from tests.clusters.members import READY_SECONDS, Member
from tests.clusters.programs import GO, GO35, GO36, executable
from tests.clusters.proxies import Network, State
from tests.support import waiting
from tests.support.deadlines import codes_at_deadline

SETTLE_SECONDS = 20.0
POLL_SECONDS = 0.02
DONE_ALREADY = (
    "etcdserver: Peer URLs already exists",
    "etcdserver: member not found",
    "etcdserver: can only promote a learner member",
)
LEADER_CHANGED = "etcdserver: leader changed"
UNSYNCED_MEMBER = "etcdserver: can only promote a learner member which is in sync with leader"


def until(condition: Callable[[], object], what: str, seconds: float = SETTLE_SECONDS) -> None:
    """Call `waiting.until` with the time in which a cluster must settle."""
    waiting.until(condition, what, seconds, pause_seconds=POLL_SECONDS)


class Cluster:
    """Members m1, m2, … over one directory. With `proxied` they reach each other through `network`; with
    `unix_peers` by Unix sockets. `flags` go to every member: etcd's, with underscores for dashes."""

    def __init__(
        self,
        directory: Path,
        kinds: Sequence[str],
        *,
        proxied: bool = False,
        unix_peers: bool = False,
        **flags: object,
    ) -> None:
        self.directory = directory
        self.flags = {name.replace("_", "-"): str(value) for name, value in flags.items()}
        self.network = Network() if proxied else None
        self._unix_peers = unix_peers
        self._made = 0
        self.members: list[Member] = []
        for kind in kinds:
            executable(kind)  # built before anything runs
        for kind in kinds:
            self.members.append(self._make(kind))

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            error.add_note(f"the members' logs: {self.directory}/m*.log")
        self.close()

    def _make(self, kind: str) -> Member:
        self._made += 1
        name = f"m{self._made}"
        member = Member(name, kind, self.directory, self.flags, unix_peers=self._unix_peers)
        if self.network is not None:
            member.peer_url = f"http://127.0.0.1:{self.network.listen(name, member.peer_port)}"
        return member

    def start(self) -> None:
        """All members at once; returns when all are ready and agree on a leader."""
        for member in self.members:
            member.begin(self.initial(), "new")
        for member in self.members:
            member.wait_ready()
        self._learn_ids()

    def initial(self) -> str:
        """All members, as `--initial-cluster` has them."""
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members)

    def _learn_ids(self) -> None:
        if self.network is not None:
            for member in self.members:
                if member.answering:
                    self.network.know(member.name, self.id_of(member))

    def close(self) -> None:
        for member in self.members:
            member.discard()
        if self.network is not None:
            self.network.close()

    # Finding members

    @property
    def answering(self) -> list[Member]:
        return [member for member in self.members if member.answering]

    @property
    def voters(self) -> list[Member]:
        """The responsive members that are not learners."""
        return [member for member in self.answering if not member.client.status().isLearner]

    def id_of(self, member: Member) -> int:
        return member.client.status().header.member_id

    def others(self, *members: Member) -> list[Member]:
        return [member for member in self.members if member not in members]

    def leader(self, among: Iterable[Member] | None = None, seconds: float = SETTLE_SECONDS) -> Member:
        """Wait until `among` (default: all responsive members) agree on a leader and term. Return it."""
        asked = list(among) if among is not None else self.answering
        deadline = time.monotonic() + seconds
        seen: list[str] = []
        while time.monotonic() < deadline:
            try:
                told = [(member, member.client.status()) for member in asked]
            except grpc.RpcError as error:
                seen = [str(error)]
            else:
                seen = [f"{m.name}: {s.leader:x} in term {s.raftTerm}" for m, s in told]
                agreed = {(status.leader, status.raftTerm) for _, status in told}
                if len(agreed) == 1:
                    for member, status in told:
                        if status.leader and status.leader == status.header.member_id:
                            return member
            time.sleep(POLL_SECONDS)
        raise AssertionError(
            f"no leader that all agree on within {seconds} s: {seen}, logs in {self.directory}"
        )

    def term(self) -> int:
        """Wait until all responsive members have applied an entry of the leader's term. Return that term.

        A status has the term of the last applied entry, so members can agree on a new leader and the old
        term. A linearizable read waits for the leader's first entry.
        """
        self.retried(lambda: self.leader().client.members())
        return self.leader().client.status().raftTerm

    def follower(self) -> Member:
        """Some running member that does not lead."""
        return self.follower_but()

    def follower_but(self, *others: Member) -> Member:
        """Some running member that does not lead and is not one of `others`."""
        leader = self.leader()
        return next(member for member in self.answering if member is not leader and member not in others)

    def move_leader(self, target: Member) -> None:
        """Return once `target` leads, and all responsive members report its term."""
        leader = self.leader()
        if leader is not target:
            leader.client.move_leader(self.id_of(target))
            until(lambda: self.leader() is target, f"leadership at {target!r}")
        self.term()

    # Changes of members

    def begin_restart(self, member: Member, kind: str | None = None) -> None:
        """Restart a member on its directory without waiting. `kind` may switch its implementation."""
        member.kind = kind or member.kind
        member.begin(self.initial(), "new")  # a restart ignores the initial cluster

    def restart(self, member: Member, kind: str | None = None) -> None:
        self.begin_restart(member, kind)
        member.wait_ready()

    def add(self, kind: str, *, learner: bool = False, ready_seconds: float = READY_SECONDS) -> Member:
        """Add a member and start it."""
        member = self.announce(kind, learner=learner)

        def is_listed(by: Member) -> bool:
            listed = by.client.members(linearizable=False).members
            return any(member.peer_url in each.peerURLs for each in listed)

        # It may ask any of them for the list, and etcd exits if it is not on it.
        until(lambda: all(map(is_listed, self.voters)), f"the addition of {member!r} on all voters")
        self.join(member, ready_seconds)
        return member

    def announce(self, kind: str, *, learner: bool = False) -> Member:
        """Add a member that is not started yet."""
        executable(kind)
        member = self._make(kind)
        self.retried(lambda: self.leader().client.member_add(member.peer_url, learner=learner))
        self.members.append(member)
        return member

    def join(self, member: Member, ready_seconds: float = READY_SECONDS) -> None:
        """Start a member that has been added, on an empty directory."""
        member.begin(self.initial(), "existing")
        member.wait_ready(ready_seconds)
        self._learn_ids()

    def promote(self, learner: Member) -> None:
        """Promote a learner as soon as it has caught up."""
        id = self.id_of(learner)

        def promoted() -> bool:
            try:
                self.leader().client.member_promote(id)
            except grpc.RpcError as error:
                if error.details() != UNSYNCED_MEMBER:
                    raise
                return False
            return True

        self.retried(lambda: until(promoted, f"promotion of {learner!r}"))

    def remove(self, member: Member, *, stop: bool = True) -> None:
        """Remove a member and, with `stop`, wait for it to exit by itself."""
        id = self.id_of(member)
        asked = next(other for other in self.answering if other is not member)
        self.retried(lambda: asked.client.member_remove(id))
        self.members.remove(member)
        if stop:
            member.wait_end()
        member.discard()

    def retried(self, change: Callable[[], object], seconds: float = SETTLE_SECONDS) -> None:
        """Retry a membership change. Strict reconfiguration refuses one until members have been connected for
        five seconds, or while there is no leader. etcd also drops one silently while a new leader has not
        applied its whole log."""
        deadline = time.monotonic() + seconds
        has_go_member = any(member.kind in (GO, GO36, GO35) for member in self.members)
        may_be_done = False
        while True:
            try:
                change()
                return
            except grpc.RpcError as error:
                if may_be_done and error.details() in DONE_ALREADY:
                    return
                is_late = error.code() in codes_at_deadline(is_go=has_go_member)
                may_be_done = may_be_done or is_late
                is_retriable = is_late or error.code() == grpc.StatusCode.UNAVAILABLE
                if not is_retriable or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    # Links; for proxied clusters

    def isolate(self, member: Member, state: State) -> None:
        """Set all of a member's links, in both directions, to `state`."""
        assert self.network is not None, "only a proxied cluster has links"
        self.network.between([member.name], [other.name for other in self.others(member)], state)

    def hush(self, member: Member, state: State) -> None:
        """Set only a member's outgoing links to `state`."""
        assert self.network is not None, "only a proxied cluster has links"
        self.network.set([member.name], [other.name for other in self.others(member)], state)

    def deafen(self, member: Member, state: State) -> None:
        """Set only a member's incoming links to `state`."""
        assert self.network is not None, "only a proxied cluster has links"
        self.network.set([other.name for other in self.others(member)], [member.name], state)

    def heal(self) -> None:
        assert self.network is not None, "only a proxied cluster has links"
        self.network.heal()

    # Consistency checks

    def revision(self) -> int:
        """Return the current revision. If an election interrupts the read, ask the next leader once."""
        try:
            return self.leader().client.range(b"\0").header.revision
        except grpc.RpcError as error:
            if error.details() != LEADER_CHANGED:
                raise
        return self.leader().client.range(b"\0").header.revision

    def wait_revision(self, revision: int, members: Iterable[Member] | None = None) -> None:
        """Wait until `members` (default: all responsive ones) have applied `revision`."""

        def there() -> bool:
            try:
                return all(
                    member.client.status().header.revision >= revision for member in members or self.answering
                )
            except grpc.RpcError:
                return False

        until(there, f"revision {revision} on all members")

    def same_hashes(self) -> HashKVResponse:
        """Assert that all voters have the same HashKV at the current revision. Learners do not serve it."""
        revision = self.revision()
        self.wait_revision(revision)
        hashes = {member: member.client.hash_kv(revision) for member in self.voters}
        told = {(answer.hash, answer.compact_revision, answer.hash_revision) for answer in hashes.values()}
        assert len(told) == 1, (
            f"HashKV at revision {revision} differs: { {m: h.hash for m, h in hashes.items()} }"
        )
        return next(iter(hashes.values()))
