"""The actions of the views Cluster and Leases."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from pyetcd import doctor, explore
from pyetcd.client.results import KeyValue
from pyetcd.doctor.checks.members import outage_of
from pyetcd.doctor.observing import unhashed
from pyetcd.explore.facts import Seen
from pyetcd.explore.metrics import HAS_ARCHIVE
from pyetcd.explore.overview import overview_of
from pyetcd.ui.context import Context
from pyetcd.ui.messages import Id, Steps, fields, id_text, paced
from pyetcd.ui.outages import cause_of
from pyetcd.ui.values import preview

DEFRAGMENT_SECONDS: Final = 600.0
LEASE_KEYS_MAX: Final = 100
OVERVIEW_SECONDS: Final = 0.9  # each tab asks once a second
FAILURE_SECONDS: Final = 60.0  # a failed check warns this long, and is then only named in the verdict
THOROUGH_FACTS: Final = ("hashes", "space", "certificates", "unchecked", "failed", "unreadable", "roles")


def latest(context: Context) -> doctor.Observed:
    observed = context.observed.get(context.monitor.glance, OVERVIEW_SECONDS)
    context.has_archive |= any(seen.metrics.series(HAS_ARCHIVE) for seen in observed.members)
    return observed


def report_on(context: Context, observed: doctor.Observed) -> dict[str, object]:
    """Judge the latest samples, together with what only the latest thorough examination has seen."""
    if context.thorough is None:
        observed = unhashed(observed)
    else:
        observed = replace(observed, **{name: getattr(context.thorough, name) for name in THOROUGH_FACTS})
        if observed.now - context.thorough.now > FAILURE_SECONDS:
            observed = replace(observed, failed=(), unchecked=observed.unchecked + observed.failed)
    thorough_at = context.thorough and context.thorough.now
    return doctor.judge(observed, context.variables).as_dict() | {"thorough_at": thorough_at}


def overview(context: Context) -> object:
    observed = latest(context)
    found = overview_of(observed)
    members = [
        fields(member)
        | {
            "problem": _problem_of(seen) if seen.status else cause_of(member.error),
            "takes_part": observed.takes_part(seen),
            "is_replica": seen.is_replica,
            "disk_hangs": seen.hang is not None,
        }
        for member, seen in zip(found.members, observed.members, strict=True)
    ]
    outage = outage_of(observed)
    return fields(found) | {
        "members": members,
        "trouble": outage and {"state": outage.state, "text": outage.summary},
        "report": report_on(context, observed),
        "serves": bool(observed.serving_endpoints),
        "has_archive": context.has_archive,
    }


def _problem_of(seen: Seen) -> str | None:
    return seen.stranding or (seen.hang.value if seen.hang else None)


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
        yield explore.Progress(step.done, step.total, [_queue(queue) for queue in step.result])


def _queue(queue: explore.Queue) -> object:
    return fields(queue) | {
        "holder": _claim(queue.holder),
        "other_holders": [_claim(kv) for kv in queue.other_holders],
        "waiters": [kv.key for kv in queue.waiters],
        "waiter_names": [preview(kv.value) for kv in queue.waiters],
    }


def _claim(kv: KeyValue) -> object:
    return {"key": kv.key, "lease": id_text(kv.lease), "preview": preview(kv.value)}
