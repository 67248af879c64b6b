"""Opens the database of a starting member, after installing a received one that its log depends on."""

from __future__ import annotations

from concurrent.futures import Executor
from dataclasses import dataclass

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.position import Position
from pyetcd.member.bootstrap.checks import CannotOpen, check_contents
from pyetcd.raft import Entry
from pyetcd.store.cluster.datadir import DataDir, Found, check_database, place_received, received_databases
from pyetcd.store.cluster.membership import BadMembership, Membership
from pyetcd.store.mvcc.restore import Indexer
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.defrag import defragment_now
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.schema import AUTH, AUTH_REVISION, create_buckets, uint64
from pyetcd.store.storage.wal import read_only, segments
from pyetcd.store.storage.wal.last_segment import open_as_on_disk

_log = logs.get("member")


@dataclass(frozen=True, slots=True)
class DatabaseOpener:
    """Opens the database in one data directory, with the member's settings."""

    config: ServerConfig
    files: Files
    executor: Executor
    data_dir: DataDir

    def create(self) -> Backend:
        """Return the database of a member whose log has just been created."""
        return self._defragmented(self._open(self.data_dir.database))

    def reopen(self, found: Found) -> Backend:
        """Return the database that belongs to the existing log. Raises CannotOpen or DataDirError."""
        return self._defragmented(self._open_current(found))

    def _open_current(self, found: Found) -> Backend:
        """Open the database. If the log depends on one received from a leader, install that first."""
        if not found.has_database:  # never create an empty one for a log that needs the lost one
            received = self._needed_received(found, 0)
            if received is None:
                return self._open(self.data_dir.database)
            return self._install_received(received)
        backend = self._open(self.data_dir.database)
        try:
            applied = Position(backend).index
            # Received databases are rare, and without one the log need not be read here.
            is_waiting = any(index > applied for index in received_databases(self.files, self.data_dir))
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
        return self._open(path)

    def _needed_received(self, found: Found, applied: int) -> str | None:
        """Return the path of the received database that the log needs, or None if the current one suffices.

        `applied` is the current database's index. Raises DataDirError if the needed one is missing.
        """
        last = segments.list_segments(self.files, self.data_dir.wal)[-1]
        try:
            open_as_on_disk(self.files, last)
        finally:
            segments.close(self.files, last)
        marker = read_only(self.files, self.data_dir.wal, entry=Entry).marker
        if marker.index <= applied:
            return None
        return check_database(
            files=self.files,
            data_dir=self.data_dir,
            found=found,
            marker_index=marker.index,
            consistent_index=applied,
        )

    def _install_received(self, received: str) -> Backend:
        """Check that a received database is readable, then install it."""
        backend = self._open(received)
        try:
            Membership(backend, 0, 0).load()
        except BadMembership as error:
            raise CannotOpen(f"{received}: {error}") from None
        finally:
            backend.discard()
        place_received(self.files, self.data_dir, received)
        return self._open(self.data_dir.database)

    def _open(self, path: str) -> Backend:
        """Open or create the database at `path`, with all its buckets. Raises CannotOpen."""
        config = self.config
        backend = Backend.open(
            self.files,
            path,
            self.executor,
            interval_seconds=config.effective_backend_batch_interval_seconds,
            writes_max=config.effective_backend_batch_limit,
            sync=not config.unsafe_no_fsync,
            reader=Indexer(),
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
