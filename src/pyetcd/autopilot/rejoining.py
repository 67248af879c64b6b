"""The side of a member that needs healing: it asks for a new ID, moves its data aside, and joins.

The process may be killed at any step, because each leaves something from which the next start goes on:

1. The member pleads (`pleas`). Its data is untouched, and stays so while the others have no quorum, or
   while a second copy would not fit beside it.
2. Before it confirms the plea, it tries its disk and records its claim (`cluster.claim`). From then on it
   never runs under its old ID, and knows that the removal of that ID is no operator's decision.
3. Once the others list its successor, it moves the log aside, and last the directory with the marks.
4. It starts without data, joins under the unused ID, and deletes the claim once it has published itself.

A member that can still serve pleads while it runs, and stops only when it has been removed. So two damaged
members never leave at once. Peers are those of `--initial-cluster`: a member that knows of none is never
healed. One that has recorded a claim founds no cluster, unless all peers say that they have no data either.
A process that has had data never founds.
"""

from __future__ import annotations

import asyncio
import hmac
import random
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pyetcd.autopilot import decisions, pleas
from pyetcd.autopilot.decisions import Start
from pyetcd.autopilot.logbook import Action, Logbook
from pyetcd.autopilot.pleas import Plea
from pyetcd.cluster import datadir, side_files
from pyetcd.cluster.bootstrap import AlreadyFounded, BadCluster, Beginning, new_cluster
from pyetcd.cluster.claim import Claimant, ClaimFile
from pyetcd.cluster.datadir import DataDir, DataDirError, FalseFounding, Forgotten, Incomplete
from pyetcd.cluster.heirs import is_heir
from pyetcd.cluster.identity import Identity, has_only_founded, salvage_identity
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.admin.corruption import Inconsistent
from pyetcd.member.bootstrap.initial import Initial, from_flags, texts
from pyetcd.member.bootstrap.joining import Interrupted, find_cluster, find_initial, has_begun, join_listed
from pyetcd.member.member import Member
from pyetcd.net.listen import Entrance
from pyetcd.peer.calls import AUTOPILOT, Calls, ClusterInfo
from pyetcd.peer.port import PeerPort, Response
from pyetcd.peer.wire import PeerWire
from pyetcd.proto.errors import AWAITS_HEALING
from pyetcd.storage._free_space import measure, more_space
from pyetcd.storage.bolt import DatabaseCorrupt, NotADatabase
from pyetcd.storage.files import Files
from pyetcd.storage.threads import in_thread
from pyetcd.storage.wal import WalCorrupt

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

ASK_SECONDS = 0.5  # between two pleas
LIST_SECONDS = 1.5  # a peer may first have entries to apply
MOUNT_SECONDS = 10.0  # for missing files to appear
REFUSED_SECONDS = 10.0  # for an operator who has removed the member to add it again
KEPT_MAX = 5  # directories that have been moved aside; a disk that spoils more needs a person

_DAMAGE = (WalCorrupt, DatabaseCorrupt, NotADatabase, Incomplete, Forgotten, FalseFounding, Inconsistent)


class _Removed(Exception):
    """The member's data is sound, so it is healed only if the autopilot itself has replaced it."""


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
        self._secret = chance.randbytes(16).hex()
        urls = tuple(url.text for url in config.initial_advertise_peer_urls)
        self._own = Claimant(config.name, urls, token=config.initial_cluster_token)
        self._claims = ClaimFile(files, self._place, self._own)
        self._trouble: BaseException | None = None  # why the data cannot be used
        self._overview: object = None  # of the directory to which that refers, while the member waits
        self._offer: Claimant | None = None  # what it records if the leader takes up its plea
        self._beginning: Beginning | None = None  # for the next start
        self._goes_on = self._has_run = self._has_had_data = False
        self._writing = asyncio.Lock()

    # Between the starts

    def starts_again(self) -> bool:
        """Call it when a start has ended."""
        goes_on, self._goes_on, self._has_run, self._offer = self._goes_on, False, False, None
        return goes_on and self.stop_code is None

    def takes(self, error: BaseException) -> bool:
        """Return whether this failure of the member is damage that the next start may heal."""
        damage = error if isinstance(error, _DAMAGE) else error.__cause__
        if not isinstance(damage, _DAMAGE) or not self._knows_peers():
            return False
        has_vanished = self._has_run and isinstance(damage, Incomplete)  # other files may be there by now
        self._trouble, self._goes_on = None if has_vanished else damage, True
        return True

    def _knows_peers(self) -> bool:
        try:
            initial = from_flags(self._config)
        except BadCluster:
            return False
        return not self._config.force_new_cluster and (initial is None or bool(self._peers(initial)))

    def _peers(self, initial: Initial) -> list[str]:
        return [url.text for name, urls in initial.urls.items() if name != self._own.name for url in urls]

    # At a start

    async def find_cluster(
        self, wire: PeerWire, entrances: Sequence[Entrance], executor: Executor, initial: Initial | None
    ) -> Beginning | None:
        """Like `joining.find_cluster`. If the member has to wait first, raise Interrupted afterwards."""
        self._wire, self._calls, self._executor, self._overview = wire, Calls(wire), executor, None
        if self._beginning is None and self._knows_peers() and self._lacks_usable_data():
            initial = initial or await find_initial(self._config, executor)
            if self._peers(initial):
                await self._wait(entrances, initial)
        beginning, self._beginning = self._beginning, None
        return beginning or await find_cluster(self._config, self._files, wire, executor, initial=initial)

    def _lacks_usable_data(self) -> bool:
        files, place = self._files, self._place
        why = side_files.why_barred(files, place)
        if self._trouble is None and why is not None:
            self._trouble = Forgotten(why)
        if self._trouble is None and datadir.find_files(files, place).has_log:
            return not has_begun(files, self._config)
        datadir.check_reachable(files, place)
        has_given_way = why is not None and side_files.is_giving_way(why)
        if has_given_way or (self._trouble is not None and has_only_founded(files, place)):
            # Its ID may have acknowledged entries in the cluster that it is going to join.
            is_spent = isinstance(self._trouble, Forgotten) and not has_given_way
            self._claims.write(self._claims.claimant(salvage_identity(files, place) if is_spent else None))
            self._move_aside()
            self._has_had_data = False
        return True

    async def _wait(self, entrances: Sequence[Entrance], initial: Initial) -> None:
        """Return if the member can begin at once. Otherwise plead until another start is worth trying."""
        trouble, clock = self._trouble, asyncio.get_running_loop().time
        data = None if trouble is None else salvage_identity(self._files, self._place)
        self._has_had_data |= data is not None
        self._overview = datadir.overview(self._files, self._place)
        if data is None and await self._finds_beginning(initial):
            return
        PeerPort(self._wire, None, {pleas.CONFIRM: self.confirm}, {"/": self._tell}).listen(entrances)
        began = wanted_at = clock()
        while self.stop_code is None and self._is_unchanged():
            claimant = self._claims.claimant(data)
            lists = await self._calls.lists(self._peers(initial), LIST_SECONDS)
            why = decisions.doubt(claimant, lists)
            voters = {} if why else await self._voters(decisions.own_lists(claimant, lists), data)
            if data is not None and voters and await self._makes_way(data, claimant, list(voters.values())):
                break
            refusal = self._refusal(data, claimant, list(voters.values()))
            is_listed = any(info.member(claimant.lost_id) for info in voters.values())  # so it has no heir
            if isinstance(trouble, _Removed) and (refusal or is_listed or not voters):
                raise Interrupted  # it ends as any removed member does
            wanted_at = wanted_at if refusal else clock()
            if clock() - wanted_at >= REFUSED_SECONDS:
                raise DataDirError(f"{trouble}. The autopilot does not heal this member: {refusal}")
            is_missing = (trouble is None or isinstance(trouble, Incomplete)) and not claimant.given_up
            if is_missing and voters and clock() < began + MOUNT_SECONDS:
                why = f"its volume may yet be mounted within {MOUNT_SECONDS:.0f} seconds"
            await self._plead(claimant, voters, refusal or why)
            await asyncio.sleep(ASK_SECONDS)
            if data is None and self._is_unchanged() and await self._finds_beginning(initial):
                break
        self._trouble, self._goes_on = None, True
        raise Interrupted

    def _is_unchanged(self) -> bool:
        return self._overview is None or self._overview == datadir.overview(self._files, self._place)

    async def _finds_beginning(self, initial: Initial) -> bool:
        """Ask the peers how this member, which has no data, may begin."""
        config, claimant, is_noted = self._config, self._claims.claimant(None), bool(self._claims.read())
        lists = await self._calls.lists_by_url(peers := self._peers(initial), LIST_SECONDS)
        running = decisions.own_lists(claimant, list(lists.values()))
        silent = [url for url in peers if url not in lists]
        is_founder = config.is_new_cluster and not self._has_had_data
        may_found = is_founder and (
            not is_noted or (not running and await pleas.are_empty(self._wire, silent))
        )
        founding = ClusterInfo(*new_cluster(texts(initial.urls), initial.token)) if may_found else None
        start = decisions.empty_start(claimant, list(lists.values()), founding)
        if may_found and start is not Start.AS_FLAGGED:
            self._claims.write(claimant)
        means = config, self._files, self._wire, self._executor
        try:
            if start is Start.AS_FLAGGED and may_found == config.is_new_cluster:
                self._beginning = await find_cluster(*means, initial=initial)
            elif start is Start.JOIN and (info := decisions.successor(claimant, running, has_data=False)):
                own = claimant.among(info.members)
                assert own is not None, "the list awaits it"
                self._beginning = await join_listed(*means, info, own.id)
                self._logbook.note(Action.JOIN, f"joining as member {own.hex_id}, which the cluster expects")
        except BadCluster as error:
            if may_found and start is Start.AS_FLAGGED and not isinstance(error, AlreadyFounded):
                raise
            self._logbook.note_lasting(Action.WAIT, f"waiting to join the cluster: {error}")
        return self._beginning is not None

    async def _voters(self, lists: Sequence[ClusterInfo], data: Identity | None) -> dict[str, ClusterInfo]:
        """Ask each other voter once. The flags may name fewer of them, or one under several URLs."""
        voters = [each for info in lists for each in info.members if not each.is_learner]
        others = [each for each in voters if not self._own.among([each])]
        return decisions.kin(await self._calls.lists_of(others, LIST_SECONDS), lists[0].id, data)

    def _refusal(self, data: Identity | None, claimant: Claimant, lists: Sequence[ClusterInfo]) -> str:
        if data is None or not lists:
            return ""
        reasons = [decisions.unwanted(claimant, info.members) for info in lists]  # one list may be stale
        return decisions.conflict(data, lists) or (reasons[0] if all(reasons) else "")

    async def _makes_way(self, data: Identity, claimant: Claimant, lists: Sequence[ClusterInfo]) -> bool:
        """Move the data aside if a successor awaits it. An operator's successor does so for unsound data."""
        is_sound = isinstance(self._trouble, _Removed)
        refusal = self._refusal(data, claimant, lists) if is_sound else decisions.conflict(data, lists)
        is_awaited = not refusal and decisions.successor(claimant, lists, has_data=True)
        if not (is_awaited and self._has_room_aside() and self._is_unchanged()):
            return False
        self._offer = None
        await self._commit(claimant)
        self._move_aside()
        return True

    def _has_room_aside(self) -> bool:
        return self._trouble is None or datadir.kept_aside(self._files, self._place) < KEPT_MAX

    def _move_aside(self) -> None:
        why, self._trouble = self._trouble, None
        if path := datadir.move_aside(self._files, self._place, int(self._unix())):
            self._logbook.note(Action.MOVE_ASIDE, f"moved the data to {path}, because of this: {why}")

    async def _plead(self, claimant: Claimant, voters: Mapping[str, ClusterInfo], why: str) -> None:
        """Plead with these voters unless there is a reason `why` not to. Log what the member waits for."""
        if not self._has_room_aside():
            why = f"{KEPT_MAX} old directories are in {self._place.path}; check the disk, then delete some"
        topic = ""
        if voters and not why:
            missing = await in_thread(self._executor, partial(self._missing_bytes, list(voters.values())))
            if missing:
                why, topic = f"a new database and log need {more_space(missing)}", "space for healing"
        if why or not voters:
            self._offer, why = None, why or decisions.NOBODY
            if not voters and self._trouble is None and self._claims.read():
                why += f"; or delete {self._place.seen_cluster} to found or join another cluster"
            if not voters and self._trouble is None and self._has_had_data:
                why += (
                    ". This process has had data, so it founds no cluster: restore a snapshot, or restart it"
                )
        else:
            claimant = claimant._replace(cluster_id=next(iter(voters.values())).id)
            listed = (claimant.among(info.members) for info in voters.values())
            self._offer = claimant.giving_up(next(filter(None, listed), None))
            why = await Plea(claimant, self._secret).send(self._wire, voters)
        sentence = f"waiting to heal this member ({self._trouble or 'it has no data'}): {why}"
        self._logbook.note_lasting(Action.WAIT, sentence, topic)

    def _missing_bytes(self, lists: Sequence[ClusterInfo]) -> int:
        """Return how much more free space a healing needs. Any of these voters may send its database."""
        files, place = self._files, self._place
        database_bytes = max(info.database_bytes for info in lists)
        if not database_bytes:  # Go etcd and earlier releases do not tell
            with suppress(OSError):
                database_bytes = files.file_size(place.database)
        return measure(files, place.path, place.wal_dir or place.path).missing_for_healing(database_bytes)

    async def _tell(self, request: HttpRequest, meta: Meta) -> Response:
        status = pleas.EMPTY if request.target == AUTOPILOT and self._trouble is None else 503
        return pleas.text(status, AWAITS_HEALING)

    async def confirm(self, request: HttpRequest, meta: Meta) -> Response:
        """Handle `pleas.CONFIRM`."""
        is_its_own = request.method == "POST" and hmac.compare_digest(request.body, self._secret.encode())
        try:
            if self._offer is None or not is_its_own or not self._is_unchanged():
                return pleas.text(412, "this member has no such plea")
            await self._commit(self._offer)
        except (OSError, DataDirError) as error:
            self._logbook.note_lasting(Action.WAIT, f"cannot heal this member until its disk works: {error}")
            return pleas.text(500, "the disk does not work")
        return pleas.text(*pleas.CONFIRMED)

    async def _commit(self, claimant: Claimant) -> None:
        async with self._writing:
            await in_thread(self._executor, lambda: self._claims.commit(claimant, str(self._trouble or "")))

    # While the member runs

    def chores(self, member: Member) -> Iterator[Coroutine[None, None, None]]:
        self._has_run, self._has_had_data, self._overview = True, True, None
        if self._knows_peers():
            yield self._plead_while_running(member)
            yield member.corruption.report_difference(lambda: member.alarms.corrupt, self.damaged)

    @property
    def is_troubled(self) -> bool:
        return self._trouble is not None

    def damaged(self, error: BaseException | None) -> None:
        """Note damage with which the member can go on."""
        if self._trouble is None and isinstance(error, _DAMAGE) and self._knows_peers():
            self._trouble = error

    def removed(self, member: Member) -> None:
        """Let another start follow, which finds out whether the removal was meant to last."""
        if self._knows_peers():
            self._trouble = self._trouble or _Removed(f"the cluster has removed its ID {member.id:x}")
            self._goes_on = True

    async def _plead_while_running(self, member: Member) -> None:
        cluster, has_claim = member.cluster, True
        while not self._goes_on:
            self.damaged(member.damage())  # background work may have met it
            if self._trouble is not None:
                data = member.incarnation_guard.identity
                voters = await self._voters([ClusterInfo(cluster.cluster_id, cluster.list())], data)
                claimant = await in_thread(self._executor, partial(self._claims.claimant, data))
                await self._plead(claimant, voters, self._refusal(data, claimant, list(voters.values())))
            elif has_claim and any(each.id == member.id and each.client_urls for each in cluster.list()):
                with suppress(OSError):  # tried again
                    claim = await in_thread(self._executor, self._claims.read) or self._own
                    if claim.was_voter and not is_heir(member.id):  # an earlier version has added it
                        await member.become_voter()
                    await in_thread(self._executor, self._claims.delete)
                    has_claim = False
            await asyncio.sleep(ASK_SECONDS)
