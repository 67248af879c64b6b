"""Faults of a member's process or network, and the recovery from them."""

from __future__ import annotations

from collections.abc import Callable

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.proxies import State

Fault = Callable[[Cluster, Member], None]


def kill(cluster: Cluster, member: Member) -> None:
    member.kill()


def freeze(cluster: Cluster, member: Member) -> None:
    member.freeze()


def cut(cluster: Cluster, member: Member) -> None:
    cluster.isolate(member, State.CUT)


def stall(cluster: Cluster, member: Member) -> None:
    cluster.isolate(member, State.STALLED)


def recover(cluster: Cluster, member: Member, *, wait: bool = True) -> None:
    if not member.running:
        cluster.begin_restart(member)
        if wait:
            member.wait_ready()
    elif not member.answering:
        member.thaw()
    if cluster.network is not None:
        cluster.heal()
