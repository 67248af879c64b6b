"""Deletes the key of a caller who has left a lock queue, unless a retry may wait there or have won.

A retry that finds the key writes nothing, so no comparison can detect it. Only the log shows it, and only the
leader knows all entries that precede the deletion. So a follower asks the leader. If that is Go etcd, the key
stays. `server/api/locks/lock_keys.py` has the other rules.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.applying.state import TXN
from pyetcd.member.client_requests.leader import WeLead
from pyetcd.member.flow.background import wait_for
from pyetcd.member.member import Member
from pyetcd.member.peer.lock_key_release import Release
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import Compare, DeleteRangeRequest, RequestOp, TxnRequest
from pyetcd.raft import Compacted, Node
from pyetcd.store.mvcc.answer import Answer


async def release(member: Member, lock_key: Release) -> None:
    """Have the leader release the key. Raises TIMEOUT or NO_LEADER if the caller should look again."""
    seconds = member.config.request_timeout_seconds
    try:
        await member.ask_leader.ask(lambda url: member.calls.release_lock_key(url, lock_key, seconds))
    except WeLead:
        await release_here(member, lock_key)


async def release_here(member: Member, lock_key: Release) -> None:
    """Raises TIMEOUT if a later entry may name the key, or this member does not lead."""
    node, request = member.consensus.node, _unless_first_or_written(lock_key)
    if _may_mention(node, lock_key.key, lock_key.seen):
        raise errors.TIMEOUT

    def propose(run: Callable[[], None], fail: Callable[[Exception], None]) -> None:
        def done(token: None, answer: Answer | None, error: Exception | None) -> None:
            run() if error is None else fail(error)

        member.writes.propose_as_leader(node.term, TXN, request.SerializeToString(), request, done, None)
        member.turn.run()  # before any other proposal can get into the log

    await wait_for(propose)


def _may_mention(node: Node, key: bytes, after: int) -> bool:
    try:
        return after > node.last_index or any(key in entry.data for entry in node.entries_after(after))
    except Compacted:
        return True


def _unless_first_or_written(lock_key: Release) -> TxnRequest:
    key, name = lock_key.key, lock_key.key.rpartition(b"/")[0]
    unchanged = Compare(key=key, target=Compare.MOD, result=Compare.EQUAL, mod_revision=lock_key.written)
    is_first = Compare(
        key=name + b"/",
        range_end=name + b"0",
        target=Compare.CREATE,
        result=Compare.GREATER,
        create_revision=lock_key.created - 1,
    )
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=key))
    unless_first = TxnRequest(compare=[is_first], failure=[delete])
    return TxnRequest(compare=[unchanged], success=[RequestOp(request_txn=unless_first)])
