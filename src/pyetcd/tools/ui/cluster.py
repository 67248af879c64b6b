"""The actions of the views Cluster and Leases."""

from __future__ import annotations

import hashlib
import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pyetcd import explore
from pyetcd.client.errors import Compacted, EtcdError
from pyetcd.client.results import KeyValue
from pyetcd.client.semaphores import queue_of
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.metrics import HAS_ARCHIVE
from pyetcd.explore.observing.facts import Seen
from pyetcd.explore.observing.limit_use import limit_use, stores_limits
from pyetcd.explore.observing.overview import overview_of
from pyetcd.explore.replay import stretch
from pyetcd.explore.usage import database_of, kept_tombstones
from pyetcd.proto.key_ranges import is_contender
from pyetcd.proto.tombstones import REVISION_KEY, WORTH_SHARE
from pyetcd.tools import doctor
from pyetcd.tools.doctor.checks.data import size
from pyetcd.tools.doctor.checks.members import outage_of
from pyetcd.tools.doctor.costly_facts import unhashed
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import Id, Steps, fields, id_text, paced
from pyetcd.tools.ui.outages import cause_of
from pyetcd.tools.ui.values import preview

MAINTENANCE_SECONDS: Final = 600.0  # for a compaction or a defragmentation
LEASE_KEYS_MAX: Final = 100
OVERVIEW_SECONDS: Final = 0.9  # each tab asks once a second
FAILURE_SECONDS: Final = 60.0  # a failed check warns this long, and is then only named in the verdict
THOROUGH_FACTS: Final = (
    "hashes",
    "certificates",
    "unchecked",
    "failed",
    "unreadable",
    "roles",
    "stores_limits",
)


def latest(context: Context) -> doctor.Observed:
    observed = context.observed.get(context.monitor.glance, OVERVIEW_SECONDS)
    context.has_archive |= any(seen.metrics.series(HAS_ARCHIVE) for seen in observed.members)
    return observed


def report_on(context: Context, observed: doctor.Observed) -> dict[str, object]:
    """Judge the latest samples, together with what only the latest thorough examination has seen."""
    thorough = context.thorough
    if thorough is None:
        return doctor.judge(unhashed(observed), context.variables).as_dict() | {"thorough_at": None}
    observed = replace(observed, **{name: getattr(thorough, name) for name in THOROUGH_FACTS})
    if observed.now - thorough.now > FAILURE_SECONDS:
        observed = replace(observed, failed=(), unchecked=observed.unchecked + observed.failed)
    observed, notes = _with_space(observed, thorough)
    report = doctor.judge(observed, context.variables)
    return replace(report, notes=report.notes + notes).as_dict() | {"thorough_at": thorough.now}


def _with_space(
    observed: doctor.Observed, thorough: doctor.Observed
) -> tuple[doctor.Observed, tuple[doctor.Finding, ...]]:
    """Add the scan of the keys while it is current. After a write it is a dated note, until a compaction."""
    if thorough.space is None or _compact_revision(observed) > _compact_revision(thorough):
        return observed, ()
    revision = thorough.space.result.revision
    if all(status.revision <= revision for _, status in observed.responding):
        return replace(observed, space=thorough.space), ()
    summary = f"This filled the database at revision {revision}. Keys have changed since."
    return observed, tuple(
        doctor.Finding("contents", "note", summary, then.evidence, ()) for then in size(thorough)
    )


def _compact_revision(observed: doctor.Observed) -> int:
    return max(seen.metrics.whole("etcd_debugging_mvcc_compact_revision") for seen in observed.members)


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
    # A sample is as old as the previous request, which another tab may have made long ago.
    reads = [
        each.at
        for seen in observed.members
        for each in (seen.first, seen.last)
        if each.read_seconds is not None
    ]
    return fields(found) | {
        "members": members,
        "trouble": outage and {"state": outage.state, "text": outage.summary},
        "report": report_on(context, observed),
        "serves": any(seen.serves for seen in observed.endpoints),
        "worked_seconds_ago": time.monotonic() - max(reads) if reads else None,
        "has_archive": context.has_archive,
    }


def limits(context: Context) -> list[str]:
    """Say who is near a limit, and which members enforce none."""
    return limit_use(replace(latest(context), stores_limits=stores_limits(context.client))).sentences


def _problem_of(seen: Seen) -> str | None:
    return seen.stranding or (seen.hang.value if seen.hang else None)


def move_leader(context: Context, *, member: Id) -> None:
    context.client.cluster.move_leader(member)


def defragment(context: Context, *, member: Id) -> None:
    context.monitor.client_of(member).maintenance.defragment(timeout=MAINTENANCE_SECONDS)


def compact(context: Context, *, revision: int) -> bool:
    """Compact, and wait until each member that serves is done. Return False if it was compacted already.

    A defragmentation keeps the history that its member has not removed yet. A physical compaction waits only
    for the member that is asked, but also if the revision is compacted already.
    """
    is_new = False
    with suppress(Compacted):
        context.client.compact(revision, physical=True, timeout=MAINTENANCE_SECONDS)
        is_new = True
    for seen in latest(context).members:
        try:
            if seen.serves:
                member = context.monitor.client_at(seen.endpoint)
                member.compact(revision, physical=True, timeout=MAINTENANCE_SECONDS)
        except Compacted:
            pass
        except EtcdError as error:
            problem = f"{seen.name} {cause_of(str(error))}"
            raise explore.Refused(f"The history is compacted, but may still take space: {problem}.") from None
    return is_new


def disarm(context: Context, *, kind: str) -> None:
    """Clear the alarms of one kind. After NOSPACE, also free the tombstones that keep the database full."""
    _clear_alarms(context, kind)
    if kind == "NOSPACE" and _free_tombstones(context):
        _clear_alarms(context, kind)  # a write may have raised it again meanwhile


def _free_tombstones(context: Context) -> bool:
    """Compact one revision further and defragment, if the latest compaction has kept many tombstones."""
    client = context.client
    cursor = Cursor(client, b"")
    kept, file = stretch(client, cursor, whole=False), database_of(client)
    if not file or kept_tombstones(client, cursor, kept) < WORTH_SHARE * (file.quota or file.size):
        return False
    if not kept.revisions:
        client.put(REVISION_KEY, b"")
        client.delete(REVISION_KEY)
    compact(context, revision=kept.oldest + 1)
    for seen in latest(context).members:
        if seen.serves:
            defragment(context, member=Id(seen.member.id))
    return True


def _clear_alarms(context: Context, kind: str) -> None:
    maintenance = context.client.maintenance
    for alarm in maintenance.alarms():
        if alarm.type == kind:
            maintenance.disarm(alarm)


def leases(context: Context, *, start: Id | None = None) -> object:
    page = explore.leases(context.client, start=start)
    return fields(page) | {"next": id_text(page.next)}


def lease(context: Context, *, id: Id, with_keys: bool = False) -> object:
    info = context.client.leases.info(id, keys=with_keys)
    if info is None:
        return None
    keys = sorted(info.keys)
    return {"ttl": info.ttl, "keys": keys[:LEASE_KEYS_MAX], "key_count": len(keys), "digest": _digest(keys)}


def revoke_lease(context: Context, *, id: Id, digest: str, typed: str = "") -> bool:
    """Revoke a lease, or return False if its keys are no longer those of `digest`, which the user has seen.

    Revoking deletes the lease's keys, so the rules for deleting apply.
    """
    client = context.client

    def attached() -> list[bytes]:
        info = client.leases.info(id, keys=True)
        if info is None:
            raise explore.Refused("The lease has ended.")
        return sorted(info.keys)

    keys = attached()
    if _digest(keys) != digest:
        return False
    if len(keys) > 1 and typed != id_text(id):
        raise explore.Refused(f"The lease has {len(keys)} keys. Type its ID to confirm.")
    for key in keys:
        if (kv := client.get(key)) and explore.is_kubernetes(key, kv.value):
            raise explore.Refused(f"The lease holds {explore.key_text(key)}, a read-only Kubernetes object.")
    if attached() != keys:  # reading many keys takes long, and etcd has no condition for a revocation
        return False
    client.leases.revoke(id)
    return True


def _digest(keys: list[bytes]) -> str:
    return hashlib.sha256(repr(keys).encode()).hexdigest()


def locks(context: Context, *, prefix: bytes = b"") -> Steps:
    for step in paced(explore.locks(context.client, prefix)):
        yield explore.Progress(step.done, step.total, [_queue(queue) for queue in step.result])


def _queue(queue: explore.Queue) -> object:
    """Describe a queue. It `is_blocked` if the oldest key under its `prefix` is none of its contenders."""
    prefix = (queue_of(queue.name, queue.size) if queue.kind == "semaphore" else queue.name) + b"/"
    return fields(queue) | {
        "prefix": prefix,
        "is_blocked": not is_contender(queue.holder.key, queue.holder.lease)
        or b"/" in queue.holder.key[len(prefix) :],
        "holder": _claim(queue.holder),
        "other_holders": [_claim(kv) for kv in queue.other_holders],
        "waiters": [kv.key for kv in queue.waiters],
        "waiter_names": [preview(kv.value) for kv in queue.waiters],
    }


def _claim(kv: KeyValue) -> object:
    return {"key": kv.key, "lease": id_text(kv.lease), "preview": preview(kv.value)}
