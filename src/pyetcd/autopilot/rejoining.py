"""The side of a member that needs healing: it notices that, asks for a new ID, and moves its data aside.

The process may be killed at any step, because each leaves something from which the next start goes on:

1. The member pleads (`pleas`). Its directory is untouched, and stays so while the others have no quorum.
2. Before it confirms the plea, it writes the mark `forgotten`. From then on it never runs under its old ID.
3. Once the others list its successor, it moves the log aside, and last the directory with the mark.
4. It starts without data, finds the unused ID in the member list, and joins.

A member that can still serve pleads while it runs, and stops only when it has been removed. So two damaged
members never leave at once. Peers are those of `--initial-cluster`: a member that knows of none would found a
new cluster after step 3, and is therefore never healed. Any other leaves the mark `seen-cluster` before it is
without data beside a cluster, and from then on founds none, whatever its flags say.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.autopilot import decisions, pleas
from pyetcd.autopilot.decisions import Claimant, Start
from pyetcd.autopilot.logbook import Action, Logbook
from pyetcd.autopilot.pleas import Plea
from pyetcd.cluster.bootstrap import BOOTSTRAP_TERM, BadCluster, Beginning, new_cluster
from pyetcd.cluster.datadir import (
    DataDir,
    Forgotten,
    Incomplete,
    kept_aside,
    move_aside,
    note,
    note_seen_cluster,
    why_forgotten,
)
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.admin.corruption import UNREADABLE, Holding, Inconsistent
from pyetcd.member.bootstrap.initial import Initial, from_flags, texts
from pyetcd.member.bootstrap.joining import Interrupted, find_cluster, find_initial, has_begun, join_listed
from pyetcd.member.member import Member
from pyetcd.net.listen import Entrance
from pyetcd.net.urls import UrlError, parse_url
from pyetcd.peer.calls import CallFailed, Calls, ClusterInfo
from pyetcd.peer.port import Response
from pyetcd.peer.wire import PeerWire
from pyetcd.proto.errors import EtcdError
from pyetcd.storage.bolt import DatabaseCorrupt, NotADatabase
from pyetcd.storage.files import Files
from pyetcd.storage.wal import WalCorrupt

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

ASK_SECONDS = 0.5  # between two pleas
LIST_SECONDS = 1.5  # a peer may first have entries to apply
COMPARE_SECONDS = 10.0  # between two comparisons with the others
KEPT_MAX = 5  # directories that have been moved aside; a disk that spoils more needs a person

_DAMAGE = (WalCorrupt, DatabaseCorrupt, NotADatabase, Incomplete, Forgotten, Inconsistent)


class _Trouble(NamedTuple):
    """Why the data cannot be used. `lost_id` is the ID that the member ran under, or 0."""

    why: str
    lost_id: int = 0
    may_pass: bool = False  # it may be another member that differs, so the start is tried again
    was_removed: bool = False  # it is healed only if a successor is listed


class Rejoining:
    """Outlasts the starts of one member. `stop_code` is set when the process has been told to end."""

    def __init__(
        self,
        config: ServerConfig,
        files: Files,
        logbook: Logbook,
        unix: Callable[[], float],
        chance: random.Random,
    ) -> None:
        self.stop_code: int | None = None
        self._config = config
        self._place = DataDir(config.data_dir, config.wal_dir)
        self._files = files
        self._logbook = logbook
        self._unix = unix
        self._chance = chance
        self._own = Claimant(config.name, tuple(url.text for url in config.initial_advertise_peer_urls))
        self._trouble: _Trouble | None = None
        self._plea: Plea | None = None
        self._goes_on = False
        self._member_id = 0  # during a start that has got so far
        self._marking = asyncio.Lock()

    # Between the starts

    def starts_again(self) -> bool:
        """Call it when a start has ended."""
        goes_on, self._goes_on, self._member_id, self._plea = self._goes_on, False, 0, None
        return goes_on and self.stop_code is None

    def takes(self, error: BaseException) -> bool:
        """Return whether this failure of the member is damage that the next start will heal."""
        damage = error if isinstance(error, _DAMAGE) else error.__cause__
        if not isinstance(damage, _DAMAGE) or not self._knows_peers():
            return False
        self._trouble = _Trouble(str(damage), self._member_id, may_pass=isinstance(damage, Inconsistent))
        self._goes_on = True
        return True

    def _knows_peers(self) -> bool:
        if self._config.force_new_cluster:
            return False
        try:
            initial = from_flags(self._config)
        except BadCluster:
            return False
        return initial is None or bool(self._peers(initial))

    def _peers(self, initial: Initial) -> list[str]:
        return [url.text for name, urls in initial.urls.items() if name != self._own.name for url in urls]

    # At a start

    async def find_cluster(
        self, wire: PeerWire, entrances: Sequence[Entrance], executor: Executor, initial: Initial | None
    ) -> Beginning | None:
        """Like `joining.find_cluster`. If the member needs a new ID, wait for it and raise Interrupted."""
        config, files = self._config, self._files
        self._executor = executor
        if self._knows_peers():
            if (why := why_forgotten(files, self._place)) is not None:
                self._trouble = _Trouble(why, self._trouble.lost_id if self._trouble else 0)
            if self._trouble is not None or not has_begun(files, config):
                initial = initial or await find_initial(config, executor)
                if (beginning := await self._begin(wire, entrances, initial)) is not None:
                    return beginning
        return await find_cluster(config, files, wire, executor, initial=initial)

    async def _begin(
        self, wire: PeerWire, entrances: Sequence[Entrance], initial: Initial
    ) -> Beginning | None:
        """Return None if the member starts as its flags say."""
        peers = self._peers(initial)
        while self._trouble is None and self.stop_code is None:
            if not peers:
                return None
            lists = await _lists(wire, peers)
            start = self._empty_start(lists, initial)
            if start is Start.JOIN and (beginning := await self._join(wire, lists)) is not None:
                return beginning
            if start is not Start.AS_FLAGGED:
                break
            if self._config.is_new_cluster or not decisions.serving(lists):
                return None
            try:
                return await find_cluster(self._config, self._files, wire, self._executor, initial=initial)
            except BadCluster as error:  # the unused ID in the lists may be that of another
                self._logbook.note_lasting(Action.WAIT, f"waiting to join the cluster: {error}")
            await asyncio.sleep(ASK_SECONDS)
        self._listen(wire, entrances)
        try:
            await self._wait(wire, peers, initial)
        finally:
            self._plea = None
        raise Interrupted

    def _empty_start(self, lists: Sequence[ClusterInfo], initial: Initial) -> Start:
        if self._must_not_found():
            start = decisions.empty_start(self._own, lists, None)
            return Start.ASK if start is Start.AS_FLAGGED else start
        is_new = self._config.is_new_cluster
        founding = ClusterInfo(*new_cluster(texts(initial.urls), initial.token)) if is_new else None
        start = decisions.empty_start(self._own, lists, founding)
        if start is not Start.AS_FLAGGED:
            self._forbid_founding()
        return start

    def _must_not_found(self) -> bool:
        """Whether its flags would found a cluster beside one that it has seen."""
        return self._config.is_new_cluster and self._files.exists(self._place.seen_cluster)

    def _forbid_founding(self) -> None:
        if self._config.is_new_cluster and not self._must_not_found():
            note_seen_cluster(self._files, self._place)

    async def _join(self, wire: PeerWire, lists: Sequence[ClusterInfo]) -> Beginning | None:
        info = decisions.successor(self._own, lists, has_data=False)
        own = None if info is None else self._own.among(info.members)
        if info is None or own is None:
            return None
        try:
            beginning = await join_listed(self._config, self._files, wire, self._executor, info, own.id)
        except BadCluster as error:
            self._logbook.note_lasting(Action.WAIT, f"waiting to join the cluster: {error}")
            return None
        self._logbook.note(Action.JOIN, f"joining as member {own.hex_id}, because the cluster expects it")
        return beginning

    async def _wait(self, wire: PeerWire, peers: Sequence[str], initial: Initial) -> None:
        """Plead until the next start can succeed, or must not be tried."""
        trouble, clock = self._trouble, asyncio.get_running_loop().time
        claimant, again_at = self._claimant(), clock() + COMPARE_SECONDS
        while self.stop_code is None:
            await asyncio.sleep(ASK_SECONDS)
            lists = await _lists(wire, peers)
            if trouble is None:
                if self._empty_start(lists, initial) is not Start.ASK:
                    break
            elif self._has_room_aside() and await _has_successor(wire, claimant, lists):
                await self._move_aside(trouble)
                break
            elif trouble.was_removed and not decisions.is_replaced(claimant, lists):
                return
            elif trouble.may_pass and clock() >= again_at:
                break
            listed = [url for info in lists for each in info.members for url in each.peer_urls or ()]
            await self._plead(wire, [*peers, *listed], is_unserved=not decisions.serving(lists))
        self._trouble, self._goes_on = None, True

    def _claimant(self) -> Claimant:
        return self._own._replace(lost_id=self._trouble.lost_id if self._trouble else 0)

    async def _plead(self, wire: PeerWire, urls: Sequence[str], *, is_unserved: bool = False) -> None:
        why = "it has no data" if self._trouble is None else self._trouble.why
        if is_unserved and self._trouble is None and self._must_not_found():
            answer = (
                "no member of the cluster that it has seen answers; start them, "
                f"or delete {self._place.seen_cluster} to found a new and empty cluster"
            )
        elif self._has_room_aside():
            self._plea = self._plea or Plea(self._claimant(), self._chance.randbytes(16).hex())
            answer = await self._plea.send(wire, sorted(set(urls) - set(self._own.peer_urls)))
        else:
            answer = f"{KEPT_MAX} old directories are in {self._place.path}; check the disk, then delete some"
        self._logbook.note_lasting(Action.WAIT, f"waiting to heal this member ({why}): {answer}")

    def _has_room_aside(self) -> bool:
        return self._trouble is None or kept_aside(self._files, self._place) < KEPT_MAX

    def _listen(self, wire: PeerWire, entrances: Sequence[Entrance]) -> None:
        """Answer the leader's question on the peer port, and refuse everything else."""
        tasks: set[asyncio.Task[None]] = set()

        async def answer(call: int, request: HttpRequest, meta: Meta) -> None:
            wire.server.http_reply(call, *await self.confirm(request, meta))

        def on_request(call: int, request: HttpRequest, meta: Meta) -> None:
            if request.target != pleas.CONFIRM:
                wire.server.http_reply(call, *pleas.text(503, "the member is waiting to be healed"))
                return
            tasks.add(task := asyncio.get_running_loop().create_task(answer(call, request, meta)))
            task.add_done_callback(tasks.discard)

        wire.on_request = on_request
        for entrance in entrances:
            entrance.open(wire.server)

    async def confirm(self, request: HttpRequest, meta: Meta) -> Response:
        """Handle `pleas.CONFIRM`."""
        if self._plea is None or request.method != "POST":
            return pleas.text(412, "this member has no plea")
        try:
            return await self._plea.confirmation(request.body, self._give_up_id)
        except OSError as error:
            self._logbook.note_lasting(Action.WAIT, f"cannot heal this member until its disk works: {error}")
            return pleas.text(500, "the disk does not work")

    async def _give_up_id(self) -> None:
        files, place, trouble = self._files, self._place, self._trouble

        def mark() -> None:
            if trouble is not None and files.exists(place.member):
                note(files, place, place.forgotten, why_forgotten(files, place) or trouble.why)

        async with self._marking:
            await asyncio.get_running_loop().run_in_executor(self._executor, mark)

    async def _move_aside(self, trouble: _Trouble) -> None:
        self._plea = None
        await self._give_up_id()
        async with self._marking:
            self._forbid_founding()
            self._trouble = None
            path = move_aside(self._files, self._place, int(self._unix()))
        if path is not None:
            self._logbook.note(Action.MOVE_ASIDE, f"moved the data to {path}, because of this: {trouble.why}")

    # While the member runs

    def chores(
        self, member: Member, wire: PeerWire, end: Callable[[], None]
    ) -> Iterator[Coroutine[None, None, None]]:
        """`end` stops the member."""
        self._member_id = member.id
        if self._knows_peers():
            yield self._compare_during_alarms(member)
            yield self._plead_while_running(member, wire)
            yield self._leave_false_founding(member, wire, end)

    @property
    def is_troubled(self) -> bool:
        return self._trouble is not None

    def damaged(self, error: BaseException) -> None:
        """Note damage with which the member can go on."""
        if self._trouble is None and isinstance(error, _DAMAGE) and self._knows_peers():
            self._trouble = _Trouble(str(error), self._member_id)

    def removed(self, member: Member) -> None:
        """Let another start follow, which finds out whether the removal was meant to last."""
        if self._knows_peers():
            is_meant = self._trouble is None and not _has_only_founded(member)
            why = f"the cluster has removed its ID {member.id:x}"
            self._trouble = self._trouble or _Trouble(why, member.id, was_removed=is_meant)
            self._goes_on = True

    async def _compare_during_alarms(self, member: Member) -> None:
        """The alarm stops all writes. So members that stay at different revisions differ too."""
        corruption = member.corruption
        earlier: dict[int, Holding] = {}
        while self._trouble is None:
            await asyncio.sleep(ASK_SECONDS)
            if not member.alarms.corrupt:
                earlier = {}
                continue
            with suppress(EtcdError, *UNREADABLE):  # tried again
                members, now = member.cluster.list(), await corruption.holdings_of(member.cluster.members)
                is_level = len({each.position for each in now.values()}) == 1
                is_settled, earlier = is_level or now == earlier, now
                if is_settled and decisions.differs_alone(member.id, now, members):
                    self.damaged(Inconsistent("its data differs from that of the majority"))
                elif decisions.differs_alone(member.id, await corruption.compaction_hashes(), members):
                    self.damaged(Inconsistent("its compacted history differed from that of the majority"))
            await asyncio.sleep(COMPARE_SECONDS)

    async def _plead_while_running(self, member: Member, wire: PeerWire) -> None:
        while True:
            await asyncio.sleep(ASK_SECONDS)
            if self._trouble is None or self._goes_on:
                continue
            if member.consensus.node.is_leader:
                await member.transfer.before_stop()
                await asyncio.sleep(member.config.effective_election_timeout_seconds)
            await self._plead(wire, _urls_of(member))

    async def _leave_false_founding(self, member: Member, wire: PeerWire, end: Callable[[], None]) -> None:
        """A member without data founds a cluster if nobody answers. The others may turn out to have one."""
        while member.term <= BOOTSTRAP_TERM:
            await asyncio.sleep(LIST_SECONDS)
            for info in await _lists(wire, _urls_of(member)) if _has_only_founded(member) else ():
                is_listed = info.id == member.cluster_id and any(
                    each.id == member.id for each in info.members
                )
                if not is_listed and decisions.serving([info]) and _has_only_founded(member):
                    self._trouble = _Trouble("it has founded a cluster while the others had one", member.id)
                    self._goes_on = True
                    end()
                    return


def _has_only_founded(member: Member) -> bool:
    """Whether it has nothing but the first entries. A restored member has the same term, but has keys."""
    founders = member.consensus.node.config.voters.incoming  # the member list has only those applied so far
    is_founder = member.term <= BOOTSTRAP_TERM and member.id in founders
    return is_founder and member.store.revision == 1 and not member.leader_changes


def _urls_of(member: Member) -> list[str]:
    return [url for each in member.cluster.list() if each.id != member.id for url in each.peer_urls or ()]


async def _has_successor(wire: PeerWire, claimant: Claimant, lists: Sequence[ClusterInfo]) -> bool:
    """Ask each voter of these lists once. The flags may name fewer of them, or one under several URLs."""
    voters = {each.peer_urls or () for info in lists for each in info.members if not each.is_learner}
    answers = await asyncio.gather(*(_lists(wire, urls) for urls in sorted(voters - {claimant.peer_urls})))
    return decisions.successor(claimant, [each[0] for each in answers if each], has_data=True) is not None


async def _lists(wire: PeerWire, urls: Sequence[str]) -> list[ClusterInfo]:
    """Return the member list of each peer that answers."""

    async def ask(url: str) -> ClusterInfo | None:
        try:
            return await Calls(wire).members(parse_url(url), LIST_SECONDS)
        except (CallFailed, UrlError):
            return None

    return [info for info in await asyncio.gather(*map(ask, urls)) if info is not None]
