"""Removes the members beyond the StatefulSet's replicas. Only the leader's steward does, one at a time."""

from typing import TYPE_CHECKING

import kubernetes
import members
import root
import rules
from log import logging_failure, say

if TYPE_CHECKING:
    from pyetcd import Client


def step() -> None:
    with logging_failure("fit the members to the replicas yet"):
        replicas = kubernetes.stateful_set().replicas
        if any(each.is_surplus(replicas) for each in members.listed_at(members.OWN_URL)):
            if not members.is_ready():
                say(
                    "members beyond the replicas stay until there is a quorum; scale back up if it needs them"
                )
                return
            with root.connect([kubernetes.POD]) as client:
                status = client.maintenance.status()
                if status.leader == status.member_id:
                    _remove_one(client)


def _remove_one(client: Client) -> None:
    owner = kubernetes.stateful_set()
    view = members.view(owner.replicas, kubernetes.pods(owner))
    member = rules.next_to_remove(view)
    # Asking a member that is down takes long, and another pod may have been deleted meanwhile.
    if member is None or (kubernetes.stateful_set(), kubernetes.pods(owner)) != (owner, view.pods):
        return
    if member.name == kubernetes.POD:  # removing the leader would cost an election
        client.cluster.move_leader(rules.next_leader(view, member).id)
    else:
        client.cluster.remove(member.id)
        say(f"removed the member {member.name}, because replicas is {owner.replicas}", "info")
