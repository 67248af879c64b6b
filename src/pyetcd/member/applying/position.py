"""Keeps the database's applied position (consistent index, term, configuration) in the bucket `meta`.

The position is written to the buffer just before the buffer is frozen for a commit. It therefore shares a
transaction with the entries it covers, and a restart replays the log from exactly there.
"""

from __future__ import annotations

from typing import Final

from pyetcd.raft import ConfState
from pyetcd.store.cluster.gojson import fields
from pyetcd.store.cluster.membership import Buckets

META: Final = b"meta"
_INDEX: Final = b"consistent_index"
_TERM: Final = b"term"
_CONF_STATE: Final = b"confState"
_STORAGE_VERSION: Final = b"storageVersion"
BEFORE_STORED: Final = "3.5.0"  # the last version that did not store a storage version


class Position:
    """The applied position. `save` is the backend's `before_commit`."""

    def __init__(self, backend: Buckets) -> None:
        self._backend = backend
        self.load()

    def load(self) -> None:
        """Load the position from the database, at the start or after it has been replaced."""
        backend = self._backend
        self.index = int.from_bytes(backend.get(META, _INDEX) or b"", "big")
        self.term = int.from_bytes(backend.get(META, _TERM) or b"", "big")
        self.conf_state: ConfState | None = None  # a changed configuration that is not saved yet
        self._saved = self.index

    def save(self) -> None:
        if self.index != self._saved:
            self._backend.put(META, _INDEX, self.index.to_bytes(8, "big"))
            self._backend.put(META, _TERM, self.term.to_bytes(8, "big"))
            self._saved = self.index
        if self.conf_state is not None:
            self._backend.put(META, _CONF_STATE, conf_state_json(self.conf_state))
            self.conf_state = None

    @property
    def storage_version(self) -> str:
        """The stored version. Without one, a database that has a term and a configuration counts as 3.5, as
        in etcd. The version of an older or brand-new database is empty."""
        stored = (self._backend.get(META, _STORAGE_VERSION) or b"").decode()
        if stored or not self.term:
            return stored
        configured = self.conf_state is not None or self._backend.get(META, _CONF_STATE) is not None
        return BEFORE_STORED if configured else ""


def conf_state_json(state: ConfState) -> bytes:
    """Encode raftpb.ConfState as Go's encoding/json does: no empty lists, but always auto_leave."""

    def ids(values: tuple[int, ...]) -> str:
        return "[" + ",".join(map(str, sorted(values))) + "]"

    lists = (
        ("voters", state.voters),
        ("learners", state.learners),
        ("voters_outgoing", state.voters_outgoing),
        ("learners_next", state.learners_next),
    )
    pairs = [(name, ids(values)) for name, values in lists if values]
    return fields([*pairs, ("auto_leave", "true" if state.auto_leave else "false")]).encode()
