"""Puts a prefix back to an earlier revision, for `etcdctl revert` and the browser.

    plan = finish(prepare_revert(client, prefix, revision))
    written = finish(write_revert(client, plan))

The plan is complete before the first write. Every write is guarded, so a key that someone has written since
the plan is skipped. A revert that stops halfway can be run again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted, FutureRevision
from pyetcd.client.results import KeyValue
from pyetcd.explore.changes import RevertPlan, Written, plan_revert, write
from pyetcd.explore.keys import count_keys
from pyetcd.explore.work import Refused, Work

type Archived = Callable[[bytes, int], Iterable[KeyValue]]
"""Returns the keys under a prefix as of a revision, in order."""


class RevisionGone(Refused):
    """The revision is compacted, so only an archive can have it."""


def prepare_revert(
    client: Client,
    prefix: bytes,
    revision: int,
    archived: Archived | None = None,
    *,
    only_archived: bool = False,
    one_key: bool = False,
) -> Work[RevertPlan]:
    """Plan a revert, from `archived` if the cluster lacks the revision. Raises Refused.

    Pass `only_archived` for another timeline, whose revisions are not the cluster's. Only the last step's
    plan is whole.
    """
    plan = partial(plan_revert, client, prefix, one_key=one_key)
    if archived and only_archived:
        yield from plan(archived(prefix, revision))
        return
    try:
        yield from plan(revision)
        return
    except Compacted:
        refusal: Refused = RevisionGone(f"revision {revision} has been compacted")
    except FutureRevision:
        newest = count_keys(client, prefix).revision
        refusal = Refused(f"revision {revision} is in the future; the cluster is at {newest}")
    if archived is None:
        raise refusal
    yield from plan(archived(prefix, revision))


def with_expired(plan: RevertPlan) -> RevertPlan:
    """Return a plan that also restores its `restorable_expired`. They will have no lease."""
    restored = {change.key: change for change in plan.restorable_expired}
    return replace(
        plan,
        changes=sorted([*plan.changes, *restored.values()], key=lambda change: change.key),
        expired=[change for change in plan.expired if change.key not in restored],
    )


def with_locks(plan: RevertPlan) -> RevertPlan:
    """Return a plan that also restores its `restorable_locks`, such as the keys of registered services."""
    restored = {change.key: change for change in plan.restorable_locks}
    return replace(
        plan,
        changes=sorted([*plan.changes, *restored.values()], key=lambda change: change.key),
        locks=[change for change in plan.locks if change.key not in restored],
    )


def write_revert(client: Client, plan: RevertPlan) -> Work[Written]:
    """Write a plan's changes. Kubernetes' objects are allowed, because they get back their own bytes."""
    return write(client, plan.changes, allow_kubernetes=True)
