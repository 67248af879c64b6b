"""Votes and acknowledgements are on disk before they are sent, so a crash cannot undo them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Entry, Message, MessageType
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.storage.wal import HardState, read_only
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import Voters, content, put, until, voting

STEPS = 60
STEP_SECONDS = 0.3
OF_A_TERM = (  # said by who has voted, or has been voted for, in the message's term
    MessageType.MsgVote,
    MessageType.MsgApp,
    MessageType.MsgSnap,
    MessageType.MsgHeartbeat,
    MessageType.MsgTimeoutNow,
)


class Witness:
    """Compares each message to what its sender has on disk then; `broken` are those that are not backed."""

    def __init__(self, voters: Voters) -> None:
        self._places = {member.id: DataDir(member.config.data_dir).wal for member in voters}
        self.seen: set[MessageType] = set()
        self.broken: list[str] = []

    def look(self, message: Message) -> None:
        self.seen.add(message.type)
        kept = read_only(UnsyncedFiles(), self._places[message.from_], entry=Entry)
        assert kept.hard_state is not None
        if not stands(message, kept.hard_state, kept.last_index):
            self.broken.append(f"{message} with {kept.hard_state} and {kept.last_index} entries on disk")


def stands(message: Message, state: HardState, last: int) -> bool:
    """Whether a member that has this on disk may say so."""
    type, term = message.type, message.term
    if type in OF_A_TERM:
        return state.term > term or (state.term, state.vote) == (term, message.from_)
    if type is MessageType.MsgVoteResp and not message.reject:
        return state.term > term or (state.term, state.vote) == (term, message.to)
    if type is MessageType.MsgAppResp:
        return state.term > term or (state.term == term and (message.reject or last >= message.index))
    return True


async def trouble(voters: Voters, chance: random.Random) -> None:
    """Disks become slow and quick, links break, leadership moves, and clients write all the time."""
    clients: set[asyncio.Task[None]] = set()

    def spawn(work: Coroutine[None, None, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        clients.add(task)
        task.add_done_callback(clients.discard)

    async def write(member: Member, number: int) -> None:
        try:
            await put(member, b"k%d" % (number % 7), b"%d" % number)
        except EtcdError:
            pass

    for number in range(STEPS):
        member, other = chance.sample(voters.members, 2)
        for each in voters:
            spawn(write(each, number))
        match chance.randrange(5):
            case 0 | 1:
                voters.disk(member).seconds = chance.choice((0.0, 0.002, 0.2, 1.5, 4.0))
            case 2:
                voters.network.part([member], voters.others(member))
            case 3:
                voters.network.heal()
            case 4 if voters.leader is member:
                member.consensus.node.transfer_leader(other.id)
                member.turn.run()
        await asyncio.sleep(chance.random() * STEP_SECONDS)
    voters.repair()
    while clients:
        await asyncio.wait(clients)


@pytest.mark.parametrize("seed", range(4))
def test_no_message_promises_what_is_not_on_disk(tmp_path: Path, seed: int) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            witness = Witness(voters)
            voters.network.on_sent = witness.look
            await trouble(voters, random.Random(seed))
            await voters.led()
            await put(voters.members[0], b"last", b"")
            await until(lambda: len({member.applied_index for member in voters}) == 1)
            assert len({str(content(member)) for member in voters}) == 1
            assert not witness.broken, witness.broken[:3]
            assert {MessageType.MsgVote, MessageType.MsgVoteResp, MessageType.MsgAppResp} <= witness.seen

    run(main())
