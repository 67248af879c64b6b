"""`--replica`: a learner that serves what a follower serves, and stays a learner.

Raft needs nothing for that. The leader counts only voters, for commits and for read indexes alike. A replica
differs from other learners in these places:

* It admits all calls (`server/api/admission.py`), and passes `/readyz`.
* Its name tells the others (`proto/replicas.py`), so they neither promote it nor wait for it.
* It gives up a silent leader (`forget_silent_leader`).
* It raises no alarm. Its own quota only makes it warn (`watch_replica`), and it proposes no CORRUPT.
* It withholds its hashes. So it compares itself with the voters, and stops if they outvote it (`self_check`).

All of that ends if somebody promotes it, except for the name.

No learner takes a read index that a sole Go voter may have given too early (`trusts_read_indexes`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.member.applying.quota import Quota
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.replication.contact import Contact
from pyetcd.raft import NONE, Node
from pyetcd.store.storage.backend import Backend

POLL_SECONDS = 1.0

_log = logs.get("member")


def forget_silent_leader(node: Node, contact: Contact) -> None:
    """Give the leader up after an election timeout without a message. Call it at each tick.

    A follower does that by campaigning. A learner never campaigns, so raft would keep its leader for ever.
    The replica would then forward writes to nobody, and keep the watches open that require a leader.
    """
    if node.lead != NONE and contact.silent_ticks >= node.election_ticks:
        node.forget_leader()


def trusts_read_indexes(consensus: Consensus) -> bool:
    """Return False on a learner that has not applied an entry of the present term yet.

    A sole Go voter answers before its first commit. After a crash, its commit index may then lack the last
    writes that it has acknowledged. They all precede the new term. `Reads` asks again when that begins.
    """
    node = consensus.node
    return node.id in node.config.voters or node.has_entry(consensus.applied_index, node.term)


async def watch_replica(is_replica: Callable[[], bool], quota: Quota, backend: Backend) -> None:
    """Suspend the quota and warn when the database exceeds it, until this member is a voter.

    A replica stores the voters' writes whatever its size is, so refusing those of its own clients would save
    nothing. The voters' quotas bound the data.
    """
    limit_bytes, quota.limit_bytes = quota.limit_bytes, None
    was_over = False
    while is_replica():
        is_over = limit_bytes is not None and backend.size_bytes >= limit_bytes
        fields = {"quota-size-bytes": limit_bytes, "current-db-size-bytes": backend.size_bytes}
        if is_over and not was_over:
            _log.warn("this replica's database exceeds its quota; no alarm is raised", fields)
        elif was_over and not is_over:
            _log.info("this replica's database is below its quota again", fields)
        was_over = is_over
        await asyncio.sleep(POLL_SECONDS)
    quota.limit_bytes = limit_bytes
    remedy = "To keep it as a voter, restart it without --replica. Otherwise remove it, and add it again."
    _log.warn("this replica has been promoted, and serves as a voter", {"remedy": remedy})
