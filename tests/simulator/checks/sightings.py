"""Notes the rare states of a member that no check of its own passes by."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.member.member import Member
from pyetcd.member.peer.lease_batch import LEASE_BATCH
from pyetcd.member.peer.protocol import LEASES
from pyetcd.raft import Entry
from tests.simulator.rare_states import State, enter
from tests.simulator.world.machine import Machine
from tests.simulator.world.wire import Request


def watch_states(machine: Machine, member: Member, is_replaced: Callable[[], bool]) -> None:
    """Watch a member from now on. `is_replaced` tells whether another one leads in a later term."""
    consensus = member.consensus
    handle, apply, park = member.transport.handle, consensus._apply, member.jobs._park

    def arriving(call: int, request: Request, meta: object) -> bool:
        if request.target in (LEASES, LEASE_BATCH) and consensus.node.is_leader:
            enter(State.REPLACED_LEADER_RENEWS, is_replaced())
            enter(State.LAGGING_LEADER_RENEWS, member.applied_index < member.committed_index)
        return handle(call, request, meta)

    def applying(entry: Entry) -> bool:
        enter(State.FROZEN, machine.disk.is_frozen)
        return apply(entry)

    def parking(job: object) -> None:
        enter(State.NO_ROOM)
        park(job)

    member.transport.handle, consensus._apply, member.jobs._park = arriving, applying, parking
