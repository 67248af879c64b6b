"""The cases, by the page's headings and names. Each gets an empty directory and a kind of member."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.comparison.cases import access, answers, leases, tools, writes
from tests.comparison.cases.verdict import Outcome

Case = Callable[[Path, str], Outcome]

SECTIONS: dict[str, list[Case]] = {
    "Lost writes": [
        writes.overwritten_entries,
        writes.discarded_puts,
        writes.torn_write,
        writes.forgotten_force,
        writes.deleted_and_put,
    ],
    "Leases": [leases.distant_renewals, leases.late_renewal, leases.reused_id, leases.short_lease],
    "Answers": [
        answers.two_leaders,
        answers.stale_comparison,
        answers.refused_write,
        answers.unread_snapshot,
    ],
    "Access": [access.lowered_permission, access.proxy_cache],
    "etcdctl": [tools.lost_lock, tools.two_saves],
}


def name_of(case: Case) -> str:
    return case.__name__.replace("_", "-")


CASES = {name_of(case): case for section in SECTIONS.values() for case in section}
