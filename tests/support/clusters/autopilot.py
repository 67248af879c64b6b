"""Asks whether the autopilot refuses a write, or has healed a member."""

from __future__ import annotations

import grpc

from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member

VALUE = bytes(100_000)
SECONDS = 90.0


def refusal(member: Member, key: bytes, value: bytes = VALUE) -> str:
    try:
        member.client.put(key, value)
    except grpc.RpcError as error:
        return error.details()
    return ""


def is_healed(cluster: Cluster, member: Member, old_id: int, witness: Member) -> None:
    def votes() -> bool:
        listed = witness.client.members(linearizable=False).members
        return any(each.name == member.name and old_id != each.ID and not each.isLearner for each in listed)

    until(votes, f"a new voter for {member!r}", SECONDS)
    assert len(witness.client.members().members) == len(cluster.members)
