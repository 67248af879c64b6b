"""Plans `revert --by-user`: each key goes back to what it was before that user's first change.

Only the archive knows who wrote, so it must have every revision up to the cluster's present one.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archive_source import (
    catalogs_reaching,
    continued_timeline,
    key_values,
    reading,
)
from pyetcd.cli.etcdctl.extensions.authors import author_text, name_text
from pyetcd.cli.etcdctl.extensions.exploring import with_bar
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.etcdutl.progress import advancing
from pyetcd.client.blocking.client import Client
from pyetcd.explore import Change, Refused, RevertPlan
from pyetcd.explore.cursor import Cursor
from pyetcd.server.archive.by_user import Traces, traces_of


def plan_by_user(
    call: Invocation, settings: Settings, client: Client, prefix: bytes, revision: int
) -> tuple[RevertPlan, dict[bytes, str]]:
    """Return the plan, and the keys that it leaves, each with the reason. Raises Refused and Exit."""
    touched, mod_revisions = _traces(call, settings, client, prefix, revision)
    past = key_values(record for key in sorted(touched) if (record := touched[key].before))
    plan = explore.finish(with_bar(explore.plan_revert(client, prefix, past, one_key=call.on("one-key"))))
    left = {}
    for change in (each for each in plan.changes + plan.expired + plan.locks if each.key in touched):
        if change.mod_revision != mod_revisions.get(change.key, 0):
            left[change.key] = "changed just now"
        elif other := touched[change.key].other:
            left[change.key] = f"changed since {author_text(other)}"

    def kept(changes: list[Change]) -> list[Change]:
        return [each for each in changes if each.key in touched and each.key not in left]

    return replace(plan, changes=kept(plan.changes), expired=kept(plan.expired), locks=kept(plan.locks)), left


def _traces(call: Invocation, settings: Settings, client: Client, prefix: bytes, revision: int) -> Traces:
    """Read from the archive what has happened up to now, and check that against the cluster."""
    user, cursor = call.text("by-user"), Cursor(client, prefix, revision=0)
    if cursor.restricted:
        raise Refused("permission denied: you may read only a part of this prefix")
    if revision > cursor.revision:
        raise Refused(f"revision {revision} is in the future; the cluster is at {cursor.revision}")
    keys = chain.from_iterable(cursor.pages(keys_only=True))
    changed = {kv.key: kv.mod_revision for kv in keys if kv.mod_revision > revision}
    with reading(call, settings) as source, advancing("reading the archive") as advance:
        [catalog] = catalogs_reaching(source, settings, revision=cursor.revision)
        traces = traces_of(user, catalog, prefix, range(revision + 1, cursor.revision + 1), advance)
    if continued_timeline(settings) not in ("", source.timeline) or traces.mod_revisions != changed:
        raise Refused(f"timeline {source.timeline} is not this cluster's history; nothing was reverted")
    if not (prefix in traces.touched if call.on("one-key") else traces.touched):
        where = "of this name" if call.on("one-key") else "under this prefix"
        raise Refused(f"{name_text(user)} has changed no key {where} after revision {revision}")
    return traces
