"""The actions of the views Cluster and Leases."""

from __future__ import annotations

from typing import Final

from pyetcd import explore
from pyetcd.client.results import KeyValue
from pyetcd.ui.context import Context
from pyetcd.ui.messages import Id, Steps, fields, id_text, paced
from pyetcd.ui.outages import cause_of, trouble_of
from pyetcd.ui.values import preview

DEFRAGMENT_SECONDS: Final = 600.0
LEASE_KEYS_MAX: Final = 100
OVERVIEW_SECONDS: Final = 0.9  # each tab asks once a second


def latest_overview(context: Context) -> explore.Overview:
    return context.overview.get(context.monitor.overview, OVERVIEW_SECONDS)


def overview(context: Context) -> object:
    found = latest_overview(context)
    members = [
        fields(member) | {"problem": cause_of(member.error) if member.role == "unreachable" else None}
        for member in found.members
    ]
    return fields(found) | {"members": members, "trouble": trouble_of(found)}


def move_leader(context: Context, *, member: Id) -> None:
    context.client.cluster.move_leader(member)


def defragment(context: Context, *, member: Id) -> None:
    context.monitor.client_of(member).maintenance.defragment(timeout=DEFRAGMENT_SECONDS)


def compact(context: Context, *, revision: int) -> None:
    context.client.compact(revision)


def disarm(context: Context) -> None:
    context.client.maintenance.disarm()


def leases(context: Context, *, start: Id | None = None) -> object:
    page = explore.leases(context.client, start=start)
    return fields(page) | {"next": id_text(page.next)}


def lease(context: Context, *, id: Id, with_keys: bool = False) -> object:
    info = context.client.leases.info(id, keys=with_keys)
    if info is None:
        return None
    return {"ttl": info.ttl, "keys": sorted(info.keys)[:LEASE_KEYS_MAX], "key_count": len(info.keys)}


def revoke_lease(context: Context, *, id: Id, typed: str = "") -> None:
    """Revoking deletes the lease's keys, so the rules for deleting apply."""
    client = context.client
    info = client.leases.info(id, keys=True)
    keys = [] if info is None else info.keys
    if len(keys) > 1 and typed != id_text(id):
        raise explore.Refused(f"The lease has {len(keys)} keys. Type its ID to confirm.")
    for key in keys:
        if (kv := client.get(key)) and explore.is_kubernetes(key, kv.value):
            raise explore.Refused(f"The lease holds {explore.key_text(key)}, a read-only Kubernetes object.")
    client.leases.revoke(id)


def locks(context: Context) -> Steps:
    for step in paced(explore.locks(context.client)):
        queues = [
            fields(queue) | {"holder": _claim(queue.holder), "waiters": [kv.key for kv in queue.waiters]}
            for queue in step.result
        ]
        yield explore.Progress(step.done, step.total, queues)


def _claim(kv: KeyValue) -> object:
    return {"key": kv.key, "lease": id_text(kv.lease), "preview": preview(kv.value)}
