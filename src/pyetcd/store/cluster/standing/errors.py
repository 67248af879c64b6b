"""Tells which state of `table` an error shows."""

from __future__ import annotations

from pyetcd.store.cluster.standing.table import TABLE, Healing, Row, Standing
from pyetcd.store.storage.bolt import DatabaseCorrupt, NotADatabase
from pyetcd.store.storage.wal import WalCorrupt


class Unfit(Exception):
    """The member cannot go on with its data. `standing` is None if the data itself is not to blame."""

    standing: Standing | None = None


def standing_of(error: BaseException | None) -> Standing | None:
    if isinstance(error, WalCorrupt | DatabaseCorrupt | NotADatabase):  # `storage` knows no states
        return Standing.DAMAGED
    return error.standing if isinstance(error, Unfit) else None


def row_of(error: BaseException | None) -> Row:
    """Return what follows from an error. Nothing does from one that shows no state."""
    standing = standing_of(error)
    return Row("") if standing is None else TABLE[standing]


def may_be_healed(error: BaseException | None) -> bool:
    return row_of(error).healing is not Healing.NEVER
