"""Says for each state of a member whether it starts, votes and may be healed, and what its operator does.

The start, the autopilot and `etcdutl check` all ask `TABLE`. They learn the state from a marker file
(`store.cluster.side_files`) or from an error (`errors`). docs/internals/states.md says what leads to each
state.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple


class Standing(Enum):
    SOUND = auto()
    UNCONFIRMED = auto()  # no peer has said yet that its ID is new
    SUSPECT = auto()  # a leader claims that its log has lost entries
    SUSPECT_ALONE = auto()  # and no other voter is left to settle that
    WIPED = auto()  # it has no data, but its ID has served
    DAMAGED = auto()  # the log or the database is unreadable or missing, or they do not fit together
    DIFFERENT = auto()  # its keys differ from its peers'
    BARRED = auto()  # it must never run under its ID again
    GAVE_WAY = auto()  # it is empty, and another incarnation has data
    FALSE_FOUNDER = auto()  # it was unconfirmed, and its peers had a cluster already
    OTHER_INCARNATION = auto()  # its peers belong to one, and its own data may be the better copy


class Healing(Enum):
    """Whether the autopilot may move the member's data aside, and let it join again."""

    NEVER = "no"
    WITH_QUORUM = "yes"  # once the other members have given it a new ID
    AT_ONCE = "at once"


class Row(NamedTuple):
    """What follows from a state."""

    remedy: str  # has the placeholders of `remedy`
    starts: bool = False
    votes: bool = False
    healing: Healing = Healing.NEVER
    condemns_database: bool = False  # its stop leaves a marker that counts until the database is replaced


_REPLACE: Final = (
    "Move the data directory aside and keep it: it may be the last copy. If the other members have a quorum, "
    "remove this one from the cluster and add it again; else restore the last good snapshot (etcdutl "
    "snapshot restore)."
)
_REPLACE_OR_FORCE: Final = (
    "If the other members have a quorum, remove this one (etcdctl member remove {member}), move {path} "
    "aside, and add it again (etcdctl member add). If they are lost for good, this may be the last copy of "
    "the data: copy it, then start once with --force-new-cluster"
)

TABLE: Final = {
    Standing.SOUND: Row("", starts=True, votes=True),
    Standing.UNCONFIRMED: Row(
        "Start the other members, and let this one connect to their peer URLs: check firewalls, certificates "
        "and HTTPS_PROXY. It is not enough that they can connect to it.",
        starts=True,
    ),
    Standing.SUSPECT: Row(
        f"If nobody leads, start that leader or continue from it. {_REPLACE_OR_FORCE}", starts=True
    ),
    # It may have taken writes that nobody else has, so it is not healed.
    Standing.SUSPECT_ALONE: Row(
        "It knows no other voter. If its cluster has others, replace it. Otherwise copy {path}, then start "
        "once with --force-new-cluster"
    ),
    Standing.WIPED: Row(
        "Put the data back, or remove the member from the cluster (etcdctl member remove {member}) and add "
        "it again (etcdctl member add), with an empty data directory",
        healing=Healing.WITH_QUORUM,
    ),
    Standing.DAMAGED: Row(_REPLACE, healing=Healing.WITH_QUORUM),
    Standing.DIFFERENT: Row(
        "If members are down, first make sure with etcdutl hashkv that this one is in the minority. "
        + _REPLACE,
        healing=Healing.WITH_QUORUM,
        condemns_database=True,
    ),
    Standing.BARRED: Row(_REPLACE_OR_FORCE, healing=Healing.WITH_QUORUM),
    Standing.GAVE_WAY: Row(
        "If the members with data have no quorum, restart one of them once with --force-new-cluster. The "
        "autopilot does the rest. Without it, move {path} aside and add this member to their cluster",
        healing=Healing.AT_ONCE,
        condemns_database=True,
    ),
    Standing.FALSE_FOUNDER: Row(
        "{path} holds no data yet: move it aside, and start the member again", healing=Healing.WITH_QUORUM
    ),
    Standing.OTHER_INCARNATION: Row(
        "To finish a restore, stop the other members and restore the same snapshot there. To keep the other "
        "members' data, move {path} aside and add this member to their cluster. To keep only this member's "
        "data, stop the others and start it once with --force-new-cluster"
    ),
}


def remedy(standing: Standing, path: str = "DIR", member: str = "ID") -> str:
    """Return the advice for a member whose data directory is `path`, and whose hexadecimal ID is `member`."""
    return TABLE[standing].remedy.format(path=path, member=member)
