"""The side of a member that needs healing: it asks for a new ID, moves its data aside, and joins.

The process may be killed at any step, because each leaves something from which the next start goes on:

1. The member requests a new ID (`id_requests`). Its data is untouched, and stays so while the others
   have no quorum, or while a second copy would not fit beside it.
2. Before it confirms the request, it tries its disk and records its claim (`store.cluster.claim`). From then
   on it never runs under its old ID, and knows that the removal of that ID is no operator's decision.
3. Once the others list its successor, it moves the log aside, and last the directory with the marks.
4. It starts without data, joins under the unused ID, and deletes the claim once it has published itself.

A member that can still serve asks while it runs, and stops only when it has been removed. So two damaged
members never leave at once. Peers are those of `--initial-cluster`: a member that knows of none is never
healed. One that has recorded a claim founds no cluster, unless all peers say that they have no data either.
A process that has had data never founds.
"""

from __future__ import annotations

import asyncio
import hmac
import json
import random
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.discovery import OpenRegistry
from pyetcd.member.bootstrap.initial import Initial, from_flags, texts
from pyetcd.member.bootstrap.joining import Interrupted, find_cluster, find_initial, has_begun, join_listed
from pyetcd.member.member import Member
from pyetcd.member.peer.answers import ClusterInfo
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.port import PeerPort, Response
from pyetcd.member.peer.protocol import AUTOPILOT, VERSION
from pyetcd.member.peer.replies import JSON
from pyetcd.member.peer.wire import PeerWire
from pyetcd.net.listen import Listener
from pyetcd.proto.errors import AWAITS_HEALING
from pyetcd.server.autopilot import decisions, id_requests
from pyetcd.server.autopilot.decisions import Start, Step, Wait
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.server.autopilot.logbook import Action, Logbook
from pyetcd.store.cluster import datadir, side_files
from pyetcd.store.cluster.bootstrap import AlreadyFounded, BadCluster, Beginning, new_cluster
from pyetcd.store.cluster.claim import Applicant, ClaimFile
from pyetcd.store.cluster.datadir import DataDir, DataDirError, Forgotten, Incomplete
from pyetcd.store.cluster.identity import DataOwner, has_only_founded, salvage_identity
from pyetcd.store.cluster.replacement_ids import is_replacement
from pyetcd.store.cluster.standing.errors import may_be_healed
from pyetcd.store.cluster.standing.table import TABLE, Healing, Standing
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.free_space import measure, more_space
from pyetcd.store.storage.threads import in_thread

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

ASK_SECONDS = 0.5  # between two requests
LIST_SECONDS = 1.5  # a peer may first have entries to apply
KEPT_MAX = 5  # directories that have been moved aside; a disk that spoils more needs a person


class _Removed(Exception):
    """The cluster has removed the member.

    Its data is sound, so it is healed only if the autopilot itself has replaced it.
    """


class Rejoining:
    """Heals one member, across its restarts within the process.

    The owner sets `stop_code` when the process has been asked to end.
    """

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
        self._data_dir = DataDir(config.data_dir, config.wal_dir)
        self._files = files
        self._logbook = logbook
        self._unix = unix
        self._secret = chance.randbytes(16).hex()
        urls = tuple(url.text for url in config.initial_advertise_peer_urls)
        self._own = Applicant(config.name, urls, token=config.initial_cluster_token)
        self._claims = ClaimFile(files, self._data_dir, self._own)
        self._data_error: BaseException | None = None  # why the data cannot be used
        self._overview: object = None  # of the directory to which that refers, while the member waits
        self._pending_claim: Applicant | None = None  # what it records if the leader takes up its request
        self._beginning: Beginning | None = None  # for the next start
        self._should_restart = False
        self._has_run = False  # since the latest start
        self._has_had_data = False  # in this process
        self._claim_lock = asyncio.Lock()

    # Between the starts

    def starts_again(self) -> bool:
        """Return whether the member should be started again. Call it once whenever a start has ended."""
        should_restart = self._should_restart
        self._should_restart = False
        self._has_run = False
        self._pending_claim = None
        return should_restart and self.stop_code is None

    def takes(self, error: BaseException) -> bool:
        """Return whether the member has failed from damage that may be healed. If so, arrange a restart."""
        damage = error if may_be_healed(error) else error.__cause__
        if not may_be_healed(damage) or not self._knows_peers():
            return False
        if self._has_run and isinstance(damage, Incomplete):
            self._data_error = None  # its files have vanished, and others may be there by now
        else:
            self._data_error = damage
        self._should_restart = True
        return True

    def _knows_peers(self) -> bool:
        """Return whether the flags name peers, or a discovery of them, that could heal this member."""
        try:
            initial = from_flags(self._config)
        except BadCluster:
            return False
        if self._config.force_new_cluster:
            return False
        return initial is None or bool(self._peer_urls(initial))

    def _peer_urls(self, initial: Initial) -> list[str]:
        return [url.text for name, urls in initial.urls.items() if name != self._own.name for url in urls]

    # At a start

    async def find_cluster(
        self,
        wire: PeerWire,
        listeners: Sequence[Listener],
        executor: Executor,
        open_registry: OpenRegistry,
        initial: Initial | None,
    ) -> Beginning | None:
        """Return how the member begins, as `joining.find_cluster` does.

        If the member has to wait for healing first, raise Interrupted afterwards.
        """
        self._wire = wire
        self._calls = Calls(wire)
        self._executor = executor
        self._open_registry = open_registry
        self._overview = None
        if self._beginning is None and self._knows_peers() and self._lacks_usable_data():
            initial = initial or await find_initial(self._config, executor)
            if self._peer_urls(initial):
                await self._wait_for_healing(listeners, initial)
        beginning = self._beginning
        self._beginning = None
        if beginning is not None:
            return beginning
        return await find_cluster(self._config, self._files, wire, executor, open_registry, initial=initial)

    def _lacks_usable_data(self) -> bool:
        """Return whether the member's data is missing or unusable, in a way that may be healed.

        Unusable data that holds only a founding, or that has given way to another copy, is moved aside.
        """
        files = self._files
        data_dir = self._data_dir
        mark = side_files.bar_mark(files, data_dir)
        healing = Healing.NEVER if mark is None else TABLE[mark.standing].healing
        if self._data_error is None and mark is not None and healing is not Healing.NEVER:
            self._data_error = Forgotten(mark.why)
        if self._data_error is None and TABLE[Standing.WIPED].healing is Healing.NEVER:
            return False  # without an error, it can only be sound, new or wiped
        if self._data_error is None and datadir.find_files(files, data_dir).has_log:
            return not has_begun(files, self._config)
        datadir.check_reachable(files, data_dir)
        if healing is Healing.AT_ONCE or (self._data_error is not None and has_only_founded(files, data_dir)):
            used_identity = None
            if isinstance(self._data_error, Forgotten) and healing is not Healing.AT_ONCE:
                # Its ID may have acknowledged entries in the cluster that it is going to join.
                used_identity = salvage_identity(files, data_dir)
            self._claims.write(self._claims.applicant(used_identity))
            self._move_aside()
            self._has_had_data = False
        return True

    async def _wait_for_healing(self, listeners: Sequence[Listener], initial: Initial) -> None:
        """Return if the member can begin at once. Otherwise ask for a new ID, and raise Interrupted."""
        error = self._data_error
        data = None
        if error is not None:
            data = salvage_identity(self._files, self._data_dir)
        if data is not None:
            self._has_had_data = True
        self._overview = datadir.overview(self._files, self._data_dir)
        if data is None and await self._try_to_begin(initial):
            return
        port = PeerPort(
            self._wire, None, {id_requests.CONFIRM: self.confirm}, {"/": self._answer_while_waiting}
        )
        self._wire.on_request = port.handle
        port.listen(listeners)
        await self._request_until_restart(initial, data, error)
        self._data_error = None
        self._should_restart = True
        raise Interrupted

    async def _request_until_restart(
        self, initial: Initial, data: DataOwner | None, error: BaseException | None
    ) -> None:
        """Request a new ID until another start is worth trying, or the process is asked to end.

        Raises Interrupted if a removal is meant to last, and DataDirError if the healing stays refused.
        """
        clock = asyncio.get_running_loop().time
        began_at = wanted_at = clock()
        while self.stop_code is None and self._is_directory_unchanged():
            applicant = self._claims.applicant(data)
            voters, doubt = await self._find_voters(applicant, initial, data)
            lists = list(voters.values())
            if data is not None and lists and await self._move_aside_for_successor(data, applicant, lists):
                return
            refusal = self._refusal(data, applicant, lists)
            if not refusal:
                wanted_at = clock()
            wait = Wait(
                lists=lists,
                is_removed=isinstance(error, _Removed),
                lacks_files=error is None or isinstance(error, Incomplete),
                is_refused=bool(refusal),
                refused_seconds=clock() - wanted_at,
                seconds=clock() - began_at,
            )
            match decisions.next_step(applicant, wait):
                case Step.STAY_REMOVED:
                    raise Interrupted
                case Step.GIVE_UP:
                    raise DataDirError(f"{error}. The autopilot does not heal this member: {refusal}")
                case Step.AWAIT_VOLUME:
                    await self._request_new_id(applicant, voters, refusal or decisions.UNMOUNTED)
                case Step.ASK:
                    await self._request_new_id(applicant, voters, refusal or doubt)
            await asyncio.sleep(ASK_SECONDS)
            if data is None and self._is_directory_unchanged() and await self._try_to_begin(initial):
                return

    async def _find_voters(
        self, applicant: Applicant, initial: Initial, data: DataOwner | None
    ) -> tuple[dict[str, ClusterInfo], str]:
        """Return the member lists of its cluster's voters by peer URL, or none and why that is in doubt."""
        lists = await self._calls.lists(self._peer_urls(initial), LIST_SECONDS)
        if doubt := decisions.doubt(applicant, lists):
            return {}, doubt
        return await self._lists_of_voters(decisions.own_lists(applicant, lists), data), ""

    def _is_directory_unchanged(self) -> bool:
        return self._overview is None or self._overview == datadir.overview(self._files, self._data_dir)

    async def _try_to_begin(self, initial: Initial) -> bool:
        """Ask the peers how this member, which has no data, may begin. Return whether it can do so now."""
        config = self._config
        applicant = self._claims.applicant(None)
        has_claim = self._claims.read() is not None
        peers = self._peer_urls(initial)
        lists_by_url = await self._calls.lists_by_url(peers, LIST_SECONDS)
        lists = list(lists_by_url.values())
        running = decisions.own_lists(applicant, lists)
        silent = [url for url in peers if url not in lists_by_url]

        may_found = config.is_new_cluster and not self._has_had_data
        if may_found and has_claim:
            may_found = not running and await id_requests.are_empty(self._wire, silent)
        founding = None
        if may_found:
            founding = ClusterInfo(*new_cluster(texts(initial.urls), initial.token))
        start = decisions.empty_start(applicant, lists, founding)
        if may_found and start is not Start.AS_FLAGGED:
            self._claims.write(applicant)

        try:
            if start is Start.AS_FLAGGED and (may_found or not config.is_new_cluster):
                self._beginning = await find_cluster(
                    config, self._files, self._wire, self._executor, self._open_registry, initial=initial
                )
            elif start is Start.JOIN:
                await self._join_as_successor(applicant, running)
        except BadCluster as error:
            if may_found and start is Start.AS_FLAGGED and not isinstance(error, AlreadyFounded):
                raise
            self._logbook.note_lasting(Action.WAIT, f"waiting to join the cluster: {error}")
        return self._beginning is not None

    async def _join_as_successor(self, applicant: Applicant, lists: Sequence[ClusterInfo]) -> None:
        """Prepare a start under the unused ID that awaits this member, if any. Raises BadCluster."""
        info = decisions.successor(applicant, lists, has_data=False)
        if info is None:
            return
        own = applicant.among(info.members)
        assert own is not None, "the list awaits it"
        self._beginning = await join_listed(
            config=self._config,
            files=self._files,
            requests=self._wire,
            executor=self._executor,
            info=info,
            id=own.id,
        )
        self._logbook.note(Action.JOIN, f"joining as member {own.hex_id}, which the cluster expects")

    async def _lists_of_voters(
        self, lists: Sequence[ClusterInfo], data: DataOwner | None
    ) -> dict[str, ClusterInfo]:
        """Ask each other voter once for its member list, and return this cluster's lists by peer URL.

        The flags would not do: they may name fewer voters, or one under several URLs.
        """
        voters = [each for info in lists for each in info.members if not each.is_learner]
        others = [each for each in voters if not self._own.among([each])]
        answers = await self._calls.lists_of(others, LIST_SECONDS)
        return decisions.kin(answers, lists[0].id, data)

    def _refusal(self, data: DataOwner | None, applicant: Applicant, lists: Sequence[ClusterInfo]) -> str:
        """Return why this data must not be given up for the cluster of these lists, or an empty string."""
        if data is None or not lists:
            return ""
        conflict = decisions.conflict(data, lists)
        if conflict:
            return conflict
        reasons = [decisions.unwanted(applicant, info.members) for info in lists]
        if all(reasons):  # one list may be stale
            return reasons[0]
        return ""

    async def _move_aside_for_successor(
        self, data: DataOwner, applicant: Applicant, lists: Sequence[ClusterInfo]
    ) -> bool:
        """Move the data aside if an unused ID awaits the member, and return whether it was moved.

        An ID that an operator has added is enough for damaged data, but not for sound data.
        """
        if isinstance(self._data_error, _Removed):
            refusal = self._refusal(data, applicant, lists)
        else:
            refusal = decisions.conflict(data, lists)
        if refusal or decisions.successor(applicant, lists, has_data=True) is None:
            return False
        if not self._may_move_aside() or not self._is_directory_unchanged():
            return False
        self._pending_claim = None
        await self._commit(applicant)
        self._move_aside()
        return True

    def _may_move_aside(self) -> bool:
        return self._data_error is None or datadir.kept_aside(self._files, self._data_dir) < KEPT_MAX

    def _move_aside(self) -> None:
        why = self._data_error
        self._data_error = None
        path = datadir.move_aside(self._files, self._data_dir, int(self._unix()))
        if path:
            self._logbook.note(Action.MOVE_ASIDE, f"moved the data to {path}, because of this: {why}")

    async def _request_new_id(
        self, applicant: Applicant, voters: Mapping[str, ClusterInfo], why: str
    ) -> None:
        """Ask these voters for a new ID unless there is a reason `why` not to. Log what it waits for."""
        if not self._may_move_aside():
            why = f"{KEPT_MAX} old directories are in {self._data_dir.path}; check the disk, then delete some"
        topic = ""
        if voters and not why:
            missing = await in_thread(self._executor, partial(self._missing_bytes, list(voters.values())))
            if missing:
                why = f"a new database and log need {more_space(missing)}"
                topic = "space for healing"
        if not voters:
            self._pending_claim = None
            why = (why or decisions.NOBODY) + self._advice_without_voters()
        elif why:
            self._pending_claim = None
        else:
            why = await self._send_id_request(applicant, voters)
        sentence = f"waiting to heal this member ({self._data_error or 'it has no data'}): {why}"
        self._logbook.note_lasting(Action.WAIT, sentence, topic)

    def _advice_without_voters(self) -> str:
        """Return what an operator can do for an empty member that finds no voter, to end a sentence with."""
        if self._data_error is not None:
            return ""
        advice = ""
        if self._claims.read():
            advice += f"; or delete {self._data_dir.seen_cluster} to found or join another cluster"
        if self._has_had_data:
            advice += (
                ". This process has had data, so it founds no cluster: restore a snapshot, or restart it"
            )
        return advice

    async def _send_id_request(self, applicant: Applicant, voters: Mapping[str, ClusterInfo]) -> str:
        """Prepare the claim that `confirm` records, send the request, and return the answer."""
        lists = list(voters.values())
        applicant = applicant._replace(cluster_id=lists[0].id)
        listed = applicant.among([member for info in lists for member in info.members])
        self._pending_claim = applicant.giving_up(listed)
        return await IdRequest(applicant, self._secret).send(self._wire, voters)

    def _missing_bytes(self, lists: Sequence[ClusterInfo]) -> int:
        """Return how much more free space a healing needs. Any of these voters may send its database."""
        files = self._files
        data_dir = self._data_dir
        database_bytes = max(info.database_bytes for info in lists)
        if not database_bytes:  # Go etcd and earlier releases do not report it
            with suppress(OSError):
                database_bytes = files.file_size(data_dir.database)
        free_space = measure(files, data_dir.path, data_dir.wal_dir or data_dir.path)
        return free_space.missing_for_healing(database_bytes)

    async def _answer_while_waiting(self, request: HttpRequest, meta: Meta) -> Response:
        """Refuse a peer's request. Another autopilot learns from the status that this member is empty.

        Go members parse the answer for `VERSION` whatever its status.
        """
        if request.target == VERSION:
            fields = {"etcdserver": SERVER_VERSION, "etcdcluster": "not_decided", "message": AWAITS_HEALING}
            return 503, JSON, json.dumps(fields).encode()
        if request.target == AUTOPILOT and self._data_error is None:
            status = id_requests.EMPTY
        else:
            status = 503
        return id_requests.text(status, AWAITS_HEALING)

    async def confirm(self, request: HttpRequest, meta: Meta) -> Response:
        """Answer `CONFIRM`: if the request is this member's and still stands, record the claim."""
        is_its_own = request.method == "POST" and hmac.compare_digest(request.body, self._secret.encode())
        try:
            if self._pending_claim is None or not is_its_own or not self._is_directory_unchanged():
                return id_requests.text(412, "this member has no such request")
            await self._commit(self._pending_claim)
        except (OSError, DataDirError) as error:
            self._wait_for_disk(error)
            return id_requests.text(500, "the disk does not work")
        return id_requests.text(*id_requests.CONFIRMED)

    def _wait_for_disk(self, error: Exception) -> None:
        self._logbook.note_lasting(Action.WAIT, f"cannot heal this member until its disk works: {error}")

    async def _commit(self, applicant: Applicant) -> None:
        """Check that the disk works, and write the claim durably."""
        async with self._claim_lock:
            await in_thread(self._executor, lambda: self._claims.commit(applicant, self._marker_text()))

    def _marker_text(self) -> str:
        return "" if self._data_error is None else side_files.text_to_store(self._data_error)

    # While the member runs

    def chores(self, member: Member) -> Iterator[Coroutine[None, None, None]]:
        """Record that the member runs, and yield the background tasks that watch it for damage."""
        self._has_run = True
        self._has_had_data = True
        self._overview = None
        if self._knows_peers():
            yield self._request_while_running(member)
            yield member.corruption.report_difference(lambda: member.alarms.corrupt, self.damaged)

    @property
    def is_troubled(self) -> bool:
        """Whether this member needs healing."""
        return self._data_error is not None

    def damaged(self, error: BaseException | None) -> None:
        """Note damage with which the member can go on."""
        if self._data_error is None and may_be_healed(error) and self._knows_peers():
            self._data_error = error

    def removed(self, member: Member) -> None:
        """Let another start follow, which finds out whether the removal was meant to last."""
        if self._knows_peers():
            self._data_error = self._data_error or _Removed(f"the cluster has removed its ID {member.id:x}")
            self._should_restart = True

    async def _request_while_running(self, member: Member) -> None:
        """Request a new ID while the member is damaged. Once a sound one has served, end its claim."""
        cluster = member.cluster
        has_claim = True
        while not self._should_restart:
            self.damaged(member.damage())  # background work may have met it
            if self._data_error is not None:
                await self._request_for(member)
            elif has_claim and any(each.id == member.id and each.has_served for each in cluster.list()):
                with suppress(OSError):  # tried again
                    await self._finish_healing(member)
                    has_claim = False
            await asyncio.sleep(ASK_SECONDS)

    async def _request_for(self, member: Member) -> None:
        """Request a new ID for a running member, unless its directory cannot be read."""
        cluster, data = member.cluster, member.incarnation_guard.identity
        voters = await self._lists_of_voters([ClusterInfo(cluster.cluster_id, cluster.list())], data)
        try:
            applicant = await in_thread(self._executor, partial(self._claims.applicant, data))
            refusal = self._refusal(data, applicant, list(voters.values()))
            await self._request_new_id(applicant, voters, refusal)
        except OSError as error:
            self._pending_claim = None
            self._wait_for_disk(error)

    async def _finish_healing(self, member: Member) -> None:
        """Delete the claim. A former voter whose new ID does not mark it as one gets promoted first."""
        claim = await in_thread(self._executor, self._claims.read)
        if claim is not None and claim.was_voter and not is_replacement(member.id):
            await member.become_voter()  # an earlier version has added it
        await in_thread(self._executor, self._claims.delete)
