"""Opens or creates a data directory and builds the parts of a member from it.

Rules that hold here:

* A refused directory is left unchanged. Every reason for refusal (locks, damage, a database older than the
  log's marker, an unreadable membership) is checked before a torn tail is cut from the log, and before
  anything is written to the database.
* A new member's log is created before its database. A database without a log has therefore lost it, and is
  refused. A log without a database is replayed, provided it reaches back to the first entry.
* A member has begun once its first hard state is durable. A crash during the very first start leaves a log
  without one. That log is begun again with the same configuration. A member that joins a running cluster
  begins with no entries, because the leader sends them all. If that cluster now names another ID for it, its
  log has promised nothing and is replaced. A peer that lags behind may have named the ID of a removed member.
* A restored member that has not run yet must hear from a peer that its ID is new, as a founder must.
* A directory marked as having lost acknowledged entries is refused until `--force-new-cluster` has made
  its member the only one.
* Side files that were written beside another log are ignored, and removed once the new log is open.
* If the log depends on a database received from a leader that has not been installed yet, that database is
  verified before it replaces the current one.
* The log is replayed from its newest marker. Entries up to the database's consistent index are not applied
  again. The configuration and the members come from the database, as of that index, once `old_members` has
  corrected what earlier versions left there.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field
from typing import NamedTuple

from pyetcd import logs
from pyetcd._native import Appender
from pyetcd.cluster import side_files
from pyetcd.cluster.bootstrap import (
    BOOTSTRAP_TERM,
    Beginning,
    NewCluster,
    metadata,
    new_cluster,
    read_metadata,
)
from pyetcd.cluster.changes import check_learners
from pyetcd.cluster.datadir import (
    DataDir,
    Found,
    check_database,
    discard_unused,
    note,
    place_received,
    prepare,
    received_databases,
)
from pyetcd.cluster.identity import Identity, log_name
from pyetcd.cluster.incarnation import FOUNDED, RESTORED, Incarnation
from pyetcd.cluster.members import Member, to_json
from pyetcd.cluster.membership import MEMBERS, BadMembership, Membership
from pyetcd.cluster.versions import UnknownStorage, Version, check_storage_version
from pyetcd.config.server_config import ServerConfig
from pyetcd.logs.gotext import decimal_size
from pyetcd.member.applying.old_entries import warn_of_v2_keys
from pyetcd.member.applying.position import Position
from pyetcd.member.bootstrap.forcing import force, is_removed, kept
from pyetcd.member.bootstrap.log_behind import begin_anew, must_reach
from pyetcd.member.bootstrap.old_members import LogTail, lists_only_former, settle
from pyetcd.member.bootstrap.roster import conf_state_of
from pyetcd.member.replication.amnesia import Amnesia
from pyetcd.member.telemetry.raft_log import RaftLogger
from pyetcd.net.urls import parse_cluster
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import (
    Config,
    Entry,
    HardState,
    InvalidMessage,
    MemoryStorage,
    Node,
    Snapshot,
    SnapshotMetadata,
)
from pyetcd.raft.codec import conf_change_of, decode_conf_state, encode_conf_state
from pyetcd.storage.backend import Backend
from pyetcd.storage.defrag import defragment_now
from pyetcd.storage.files import Files
from pyetcd.storage.schema import (
    AUTH,
    AUTH_REVISION,
    create_buckets,
    storage_version,
    uint64,
)
from pyetcd.storage.snap import Snapshots
from pyetcd.storage.wal import SECRET_BYTES, SEGMENT_BYTES, Marker, Replay, Wal, read_only

MAX_MESSAGE_BYTES = 512 << 10
MAX_INFLIGHT_MESSAGES = 512
MAX_INFLIGHT_BYTES = 8 << 20  # for each follower; far below the backlog at which its stream is cut

UNANSWERED = "no other member has answered yet"

_log = logs.get("member")


class CannotOpen(Exception):
    """The data directory is not one this member can serve. Nothing was changed."""


class Opened(NamedTuple):
    """The parts from which a `Member` is built."""

    member_id: int
    cluster_id: int
    backend: Backend
    wal: Wal
    node: Node
    storage: MemoryStorage
    cluster: Membership
    position: Position
    snapshots: Snapshots
    files: Files
    place: DataDir
    executor: Executor
    peers: Sequence[Member]  # the other members known before any entry is applied
    remotes: Sequence[Member]  # a running cluster's members, dialled until the log adds them
    amnesia: Amnesia
    identity: Identity = Identity()  # not recorded yet

    async def discard(self) -> None:
        """Close everything after a start that was refused late. The database is unchanged, because its
        commits have been paused from the beginning."""
        await self.backend.close()
        self.wal.close()


class _Discarded(Exception):
    """The log and the database held nothing, and are gone."""


def open_member(
    config: ServerConfig,
    files: Files,
    executor: Executor,
    appender: Appender,
    chance: random.Random,
    *,
    cluster: Beginning | None = None,
    segment_bytes: int = SEGMENT_BYTES,
) -> Opened:
    """Open or create the member in `config.data_dir`.

    Raises CannotOpen, DataDirError, WalError, DatabaseError, NewerCluster or OSError.

    `cluster`, from `joining.find_cluster`, says how a member without a log begins. By default the member
    forms the new cluster that the flags describe."""
    place = DataDir(config.data_dir, config.wal_dir)
    found = prepare(files, place)
    if not (config.force_new_cluster and found.has_log):
        side_files.check_not_barred(files, place)
    opening = _Opening(
        config=config,
        files=files,
        executor=executor,
        appender=appender,
        chance=chance,
        place=place,
        cluster=cluster,
        segment_bytes=segment_bytes,
    )
    opened = opening.reopen(found) if found.has_log else opening.create()
    opened.snapshots.tidy()
    return opened


@dataclass(slots=True, eq=False, repr=False)
class _Opening:
    """One attempt to open a directory."""

    config: ServerConfig
    files: Files
    executor: Executor
    appender: Appender
    chance: random.Random
    place: DataDir
    cluster: Beginning | None
    segment_bytes: int
    storage: MemoryStorage = field(default_factory=MemoryStorage)

    def create(self) -> Opened:
        """Create a member that has no log yet."""
        beginning = self._beginning()
        side_files.clear_all(self.files, self.place)
        wal = Wal.create(
            self.files,
            self.place.wal,
            metadata(beginning.local_id, beginning.cluster.id),
            self.appender,
            executor=self.executor,
            segment_bytes=self.segment_bytes,
            fsync=not self.config.unsafe_no_fsync,
            secret=self.chance.randbytes(SECRET_BYTES),
        )
        backend = self._defragmented(self._open_database(self.place.database))
        return self._begin(beginning, wal, backend)

    def reopen(self, found: Found) -> Opened:
        """Reopen a member from its log."""
        backend = self._defragmented(self._open_current_database(found))
        try:
            return self._continue(found, backend)
        except _Discarded:
            backend.discard()
        except BaseException:
            backend.discard()
            raise
        return self.create()

    def _open_current_database(self, found: Found) -> Backend:
        """Open the database. If the log depends on one received from a leader, install that first."""
        if not found.has_database:  # never create an empty one for a log that needs the lost one
            received = self._needed_received(found, 0)
            if received is None:
                return self._open_database(self.place.database)
            return self._install_received(received)
        backend = self._open_database(self.place.database)
        try:
            applied = Position(backend).index
            # Received databases are rare, and without one the log need not be read here.
            is_waiting = any(index > applied for index in received_databases(self.files, self.place))
            received = self._needed_received(found, applied) if is_waiting else None
        except BaseException:
            backend.discard()
            raise
        if received is None:
            return backend
        backend.discard()
        return self._install_received(received)

    def _defragmented(self, backend: Backend) -> Backend:
        """Defragment the database if its free space reaches the bootstrap threshold, and return it."""
        threshold = self.config.bootstrap_defrag_threshold_megabytes << 20
        size = backend.size_bytes
        in_use = backend.size_in_use_bytes
        if not threshold:
            return backend
        if size - in_use < threshold:
            fields = {
                "current-db-size-bytes": size,
                "current-db-size": decimal_size(size),
                "current-db-size-in-use-bytes": in_use,
                "current-db-size-in-use": decimal_size(in_use),
                "bootstrap-defrag-threshold-bytes": threshold,
                "bootstrap-defrag-threshold": decimal_size(threshold),
            }
            _log.info("Skipping defragmentation", fields)
            return backend
        path = backend.path
        try:
            defragment_now(self.files, backend)
        finally:
            backend.discard()
        return self._open_database(path)

    def _needed_received(self, found: Found, applied: int) -> str | None:
        """Return the path of the received database that the log needs, or None if the current one suffices.

        `applied` is the current database's index. Raises DataDirError if the needed one is missing.
        """
        marker = read_only(self.files, self.place.wal, entry=Entry).marker
        if marker.index <= applied:
            return None
        return check_database(
            files=self.files,
            place=self.place,
            found=found,
            marker_index=marker.index,
            consistent_index=applied,
        )

    def _install_received(self, received: str) -> Backend:
        """Check that a received database is readable, then install it."""
        backend = self._open_database(received)
        try:
            Membership(backend, 0, 0).load()
        except BadMembership as error:
            raise CannotOpen(f"{received}: {error}") from None
        finally:
            backend.discard()
        place_received(self.files, self.place, received)
        return self._open_database(self.place.database)

    def _open_database(self, path: str) -> Backend:
        """Open or create the database at `path`, with all its buckets. Raises CannotOpen."""
        config = self.config
        backend = Backend.open(
            self.files,
            path,
            self.executor,
            interval_seconds=config.effective_backend_batch_interval_seconds,
            writes_max=config.effective_backend_batch_limit,
            sync=not config.unsafe_no_fsync,
        )
        try:
            check_contents(backend)
        except CannotOpen:
            backend.discard()
            raise
        create_buckets(backend)
        if uint64(backend.get(AUTH, AUTH_REVISION)) == 0:
            # As etcd's first start does, and `Hash` covers it.
            backend.put(AUTH, AUTH_REVISION, (1).to_bytes(8, "big"))
        return backend

    def _beginning(self) -> Beginning:
        """Return the beginning that was passed in, or the new cluster that the flags describe."""
        if self.cluster is not None:
            return self.cluster
        config = self.config
        assert config.is_new_cluster, "a member that joins a cluster gets its beginning from `joining`"
        urls = parse_cluster(config.initial_cluster)
        initial = {name: [url.text for url in found] for name, found in urls.items()}
        new = new_cluster(initial, config.initial_cluster_token)
        return Beginning(new, new.named(config.name).id)

    def _begin(self, beginning: Beginning, wal: Wal, backend: Backend) -> Opened:
        """Build a member whose log is empty. A founder gets the entries that add the initial members."""
        local_id = beginning.local_id
        members = beginning.cluster.members
        if beginning.is_unanswered:
            note(self.files, self.place, self.place.unanswered, UNANSWERED)
        node = self._build_node(local_id, 0)
        if beginning.is_new:
            # All members derive the same first entries from the members' IDs and JSON.
            node.bootstrap([(member.id, to_json(member)) for member in members])
        cluster = Membership(backend, local_id, beginning.cluster.id, self.config.max_learners)
        fields = {"local-member-id": f"{local_id:x}", "cluster-id": f"{beginning.cluster.id:x}"}
        _log.info("starting local member", fields)
        incarnation = Incarnation(FOUNDED) if beginning.is_new else beginning.incarnation
        identity = Identity(local_id, beginning.cluster.id, incarnation)
        return self._assemble(
            wal=wal,
            node=node,
            backend=backend,
            cluster=cluster,
            position=Position(backend),
            members=members,
            remotes=beginning.remotes,
            identity=identity,
        )

    def _continue(self, found: Found, backend: Backend) -> Opened:
        """Open the log, check it against the database, and build the member from both."""
        position = Position(backend)
        _log.info("restore consistentIndex", {"index": position.index})
        cluster = Membership(backend, 0, 0, self.config.max_learners)
        is_forced = self.config.force_new_cluster
        beginning: Beginning | None = None  # set if the first start was interrupted
        is_alone = len(backend.scan(MEMBERS, b"", limit=2)) < 2

        def accept(replay: Replay[Entry]) -> None:
            nonlocal beginning
            self._load_membership(found, backend, cluster, replay, position.index)
            self._check_learners(cluster)
            if is_forced:
                self._check_forcible(cluster, replay, position.index)
            else:
                self._check_no_suspected_loss(cluster)
            if replay.hard_state is None:
                self._check_unused(position.index)
                beginning = self._begin_again(cluster)

        wal, replay = Wal.open(
            self.files,
            self.place.wal,
            self.appender,
            entry=Entry,
            durable=must_reach(backend, position.index, is_alone=is_alone, is_forced=is_forced),
            accept=accept,
            executor=self.executor,
            segment_bytes=self.segment_bytes,
            fsync=not self.config.unsafe_no_fsync,
            secret=self.chance.randbytes(SECRET_BYTES),
        )
        side_files.clear_outdated(self.files, self.place, wal, is_forced=is_forced)
        if beginning is not None:
            return self._begin(beginning, wal, backend)
        return self._restart(wal, replay, backend, cluster, position)

    def _load_membership(
        self, found: Found, backend: Backend, cluster: Membership, replay: Replay[Entry], applied: int
    ) -> None:
        """Fill `cluster` with the log's IDs and the database's members, and check that the two fit."""
        try:
            cluster.local_id, cluster.cluster_id = read_metadata(replay.metadata)
        except ValueError as error:
            raise CannotOpen(f"{self.place.wal}: {error}") from None
        missing = check_database(
            files=self.files,
            place=self.place,
            found=found,
            marker_index=replay.marker.index,
            consistent_index=applied,
        )
        assert missing is None, "a received database that the log needs has already been installed"
        try:
            cluster.load()
        except BadMembership as error:
            raise CannotOpen(f"{self.place.database}: {error}") from None
        history = LogTail(replay.marker, replay.entries, applied)
        if not lists_only_former(cluster, history):
            self._check_owner(cluster, replay, applied)
        settle(backend=backend, cluster=cluster, files=self.files, place=self.place, history=history)

    def _check_unused(self, applied: int) -> None:
        """Refuse a log without a hard state, unless an interrupted first start explains it."""
        if applied:
            reason = f"holds no hard state, yet {self.place.database} has applied entry {applied}"
            raise CannotOpen(f"{self.place.wal} {reason}")
        side_files.check_not_barred(self.files, self.place)  # such a log cannot be forced

    def _restart(
        self, wal: Wal, replay: Replay[Entry], backend: Backend, cluster: Membership, position: Position
    ) -> Opened:
        """Build a member from a log that has a hard state, and has passed all checks."""
        if (storage_version(backend) or (0, 0)) < (3, 6):
            snapshot = Snapshots(self.files, self.place.snap).load()
            warn_of_v2_keys(b"" if snapshot is None else snapshot.data, replay.entries)
        if position.index > replay.last_index:
            members = encode_conf_state(conf_state_of(cluster.list()))
            begin_anew(
                wal=wal,
                replay=replay,
                snapshots=Snapshots(self.files, self.place.snap),
                cluster=cluster,
                position=position,
                conf_state=members,
            )
        hard = replay.hard_state
        is_forced = self.config.force_new_cluster
        assert hard is not None, "a log without a hard state goes to `_begin`"
        if is_forced:
            force(
                files=self.files,
                place=self.place,
                wal=wal,
                replay=replay,
                cluster=cluster,
                applied=position.index,
            )
        commit = self._fill_storage(replay, cluster, position.index)
        applied = max(position.index, replay.marker.index)
        node = self._build_node(cluster.local_id, applied=min(applied, commit))
        if is_forced:
            fields = {"wal-commit-index": hard.commit, "commit-index": commit}
            _log.info("forcing restart member", {**_id_fields(cluster), **fields})
        else:
            _log.info("restarting local member", {**_id_fields(cluster), "commit-index": commit})
        identity = self._identity(cluster, wal, replay.marker)
        peers = () if is_forced else cluster.list()
        voters = [peer for peer in peers if not peer.is_learner]
        if identity.incarnation.origin == RESTORED and len(voters) > 1:
            note(self.files, self.place, self.place.unanswered, UNANSWERED)
        return self._assemble(
            wal=wal,
            node=node,
            backend=backend,
            cluster=cluster,
            position=position,
            members=peers,
            remotes=(),
            identity=identity,
        )

    def _identity(self, cluster: Membership, wal: Wal, marker: Marker) -> Identity:
        """Return the recorded identity if it fits the log, and otherwise the one that the log shows."""
        ids = cluster.local_id, cluster.cluster_id
        recorded = side_files.valid_identity(self.files, self.place, wal)
        if recorded is not None and (recorded.member_id, recorded.cluster_id) == ids:
            identity = recorded
        else:
            identity = Identity(*ids)
        if self._has_only_begun() and self.storage.last_index():
            # The record may date from before a restore. Otherwise it knows better than such a log.
            own = identity.incarnation
            if marker.index and (own.is_complete or not own.origin):
                identity = Identity(*ids, Incarnation(RESTORED))
            elif identity is not recorded or own.birth:
                identity = Identity(*ids, Incarnation(FOUNDED))
        if self.config.force_new_cluster:
            others = {*identity.forced_out, *cluster.members} - {cluster.local_id}
            identity = identity._replace(forced_out=tuple(sorted(others)))
        return identity

    def _check_owner(self, cluster: Membership, replay: Replay[Entry], applied: int) -> None:
        """Raise CannotOpen if the database does not belong to this log: it lists members, but not this one,
        though the log had this one by then. A member that joins applies older entries before its addition."""
        id = cluster.local_id
        if not cluster.members or id in cluster.members or id in cluster.removed:
            return
        changed_at = [entry.index for entry in replay.entries if entry.type and _changes_member(entry, id)]
        should_be_listed = max(changed_at) <= applied if changed_at else _may_be_member_at(replay.marker, id)
        if should_be_listed:
            members = ", ".join(member.hex_id for member in cluster.list())
            raise CannotOpen(
                f"{self.place.database} does not belong to the log {self.place.wal}: that is the log of "
                f"member {id:x}, but the database has the members {members}. Put back a database and a log "
                "from the same copy of the data directory"
            )

    @staticmethod
    def _check_forcible(cluster: Membership, replay: Replay[Entry], applied: int) -> None:
        """Raise CannotOpen if this member is removed, or an entry that a forced start keeps removes it."""
        id = cluster.local_id
        if id in cluster.removed or is_removed(kept(replay, cluster, applied).changes, id):
            raise CannotOpen(
                f"member {id:x} was removed from its cluster, so it cannot force a new one. To use its "
                "data, restore its database into a new directory (etcdutl snapshot restore --skip-hash-check)"
            )

    def _check_no_suspected_loss(self, cluster: Membership) -> None:
        """Raise CannotOpen if this is the only voter, and its log may have lost entries.

        It would elect itself, so no other leader would ever confirm or dismiss the loss.
        """
        is_alone = [voter.id for voter in cluster.voters()] == [cluster.local_id]
        if not is_alone:
            return
        doubt = side_files.why_doubted(self.files, self.place)
        if doubt:
            # Not `Forgotten`, which the autopilot heals: it may have taken writes that nobody else has.
            raise CannotOpen(
                f"{self.place.doubted}: {doubt}. It knows no other voter. If its cluster has others, "
                f"replace it. Otherwise copy {self.place.path}, then start once with --force-new-cluster"
            )

    def _check_learners(self, cluster: Membership) -> None:
        try:
            check_learners(cluster.list(), self.config.max_learners)
        except EtcdError:
            count = len(cluster.learners())
            raise CannotOpen(
                f"membership: too many learner members in cluster: it has {count}, so start with "
                f"--max-learners={count}"
            ) from None

    def _begin_again(self, cluster: Membership) -> Beginning:
        """Return how a member begins whose first start was interrupted.

        Raises `_Discarded` if the cluster now has another ID for it, and CannotOpen if the flags describe
        another member.
        """
        if self.cluster is None and not self.config.is_new_cluster:
            return Beginning(NewCluster(cluster.cluster_id, ()), cluster.local_id, is_new=False)
        beginning = self._beginning()
        id = beginning.local_id
        cluster_id = beginning.cluster.id
        if id != cluster.local_id and cluster_id == cluster.cluster_id and not beginning.is_new:
            fields = {"local-member-id": f"{id:x}", "former-member-id": f"{cluster.local_id:x}"}
            _log.warn("replacing an unused log that was begun under another member ID", fields)
            discard_unused(self.files, self.place)  # now, while the log and the database are locked
            raise _Discarded
        if (id, cluster_id) != (cluster.local_id, cluster.cluster_id):
            theirs = f"member {cluster.local_id:x} of cluster {cluster.cluster_id:x}"
            raise CannotOpen(
                f"{self.place.wal} was begun for {theirs} and never used, but the flags describe "
                f"member {id:x} of cluster {cluster_id:x}. Correct the flags, or move the directory aside"
            )
        return beginning

    def _fill_storage(self, replay: Replay[Entry], cluster: Membership, applied: int) -> int:
        """Load the replayed log into raft's storage, and return the commit index."""
        marker = replay.marker
        hard = replay.hard_state
        assert hard is not None, "a log without a hard state goes to `_begin`"
        metadata = SnapshotMetadata(marker.index, marker.term, conf_state_of(cluster.list()))
        self.storage.apply_snapshot(Snapshot(metadata))
        # The commit index is not always synced at once, but every applied entry is committed.
        commit = max(hard.commit, min(applied, replay.last_index))
        self.storage.set_hard_state(HardState(hard.term, hard.vote, commit))
        self.storage.append(replay.entries)
        return commit

    def _build_node(self, id: int, applied: int) -> Node:
        return Node(
            Config(
                id=id,
                election_ticks=self.config.election_ticks,
                heartbeat_ticks=1,
                storage=self.storage,
                random=self.chance,
                applied=applied,
                async_storage=True,
                max_message_bytes=MAX_MESSAGE_BYTES,
                max_inflight_messages=MAX_INFLIGHT_MESSAGES,
                max_inflight_bytes=MAX_INFLIGHT_BYTES,
                check_quorum=True,
                pre_vote=self.config.pre_vote,
                logger=RaftLogger(),
            )
        )

    def _assemble(
        self,
        wal: Wal,
        node: Node,
        backend: Backend,
        cluster: Membership,
        position: Position,
        members: Sequence[Member],
        remotes: Sequence[Member],
        identity: Identity,
    ) -> Opened:
        local_id = cluster.local_id
        is_restored = identity.incarnation.is_restored
        return Opened(
            member_id=local_id,
            cluster_id=cluster.cluster_id,
            backend=backend,
            wal=wal,
            node=node,
            storage=self.storage,
            cluster=cluster,
            position=position,
            snapshots=Snapshots(self.files, self.place.snap),
            files=self.files,
            place=self.place,
            executor=self.executor,
            peers=[member for member in members if member.id != local_id],
            remotes=[member for member in remotes if member.id != local_id],
            amnesia=Amnesia(
                files=self.files,
                place=self.place,
                local_id=local_id,
                has_only_begun=self._has_only_begun(),
                is_restored=is_restored,
            ),
            identity=identity._replace(log=log_name(wal.secret)),
        )

    def _has_only_begun(self) -> bool:
        """Whether the log has nothing yet from any leader."""
        return self.storage.term(self.storage.last_index()) <= BOOTSTRAP_TERM


def _id_fields(cluster: Membership) -> dict[str, object]:
    return {"cluster-id": f"{cluster.cluster_id:x}", "local-member-id": f"{cluster.local_id:x}"}


def check_contents(backend: Backend) -> None:
    """Raise CannotOpen if the database's storage version is not supported."""
    stored = storage_version(backend)
    try:
        if stored is not None:
            check_storage_version(Version(*stored))
    except UnknownStorage as error:
        raise CannotOpen(f"{backend.path}: {error}") from None


def _may_be_member_at(marker: Marker, id: int) -> bool:
    """Whether `id` may have been a member at the marker. Those of etcd 3.4 have no configuration."""
    try:
        state = decode_conf_state(marker.conf_state)
    except InvalidMessage:
        return True
    if not marker.index:
        return False
    return not state.voters or id in state.voters or id in state.learners


def _changes_member(entry: Entry, id: int) -> bool:
    """Return whether the entry is a configuration change that concerns the member `id`."""
    try:
        change = conf_change_of(entry).as_v2()
    except InvalidMessage:
        return False
    return any(single.node_id == id for single in change.changes)
