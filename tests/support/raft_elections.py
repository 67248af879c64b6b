"""Runs a simulated raft cluster through many elections."""

from __future__ import annotations

from tests.raft.raft_sim import World


def electing(seed: int) -> World:
    """Nothing but elections, without what makes them rare (pre-vote, quorum checks), among members that crash
    again and again: where a forgotten vote would show."""
    world = World(seed)
    world.pre_vote = world.check_quorum = False
    for member in world.members.values():
        member.start()

    def crash_and_restart() -> None:
        if member := world.somebody():
            member.crash()
            member.start()

    world.actions = (
        (world.deliver, 40),
        (world.work, 50),
        (world.write, 40),
        (world.tick, 20),
        (crash_and_restart, 5),
        (world.lose, 2),
    )
    return world
