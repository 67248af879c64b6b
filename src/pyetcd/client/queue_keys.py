"""The keys of a work queue, and the rule by which its workers share out the jobs.

| key under `<name>/` | exists | value |
| --- | --- | --- |
| `ids/<ID>` | until some time after the job is done | the job's body, and then the mark of its finisher |
| `entries/<place>` | while the job waits or runs | how many attempts have begun |
| `claims/<place>` | with the lease of its worker | a random mark |
| `failed/<ID>` | while the job is set aside | the reason |
| `workers/<lease ID>` | while a worker asks or waits for a job | |

A place is `<revision>/<ID>`, with a revision that was read just before the job was put. So the entries sort
in the order of submission, and producers need not agree about a next number.

Only the condition of a claim keeps two workers from one job. The workers' keys merely save requests: those
who ask at the same time try different jobs, and of those who wait, a new job wakes only the first.
"""

from __future__ import annotations

import re
from operator import attrgetter
from typing import NamedTuple

from pyetcd.client import errors
from pyetcd.client.results import Event, KeyValue
from pyetcd.proto.errors import ABORTED
from pyetcd.proto.key_ranges import prefix_end

_PLACE = re.compile(rb"[0-9a-f]{16}/(.+)", re.DOTALL)


class FailedJob(NamedTuple):
    """A job that was set aside, and why its last attempt has failed."""

    id: str
    value: bytes
    reason: str


class Entry(NamedTuple):
    """A job that waits or runs, with its keys."""

    id: str
    attempts: int
    item: KeyValue
    claim_key: bytes
    id_key: bytes
    failed_key: bytes


class QueueKeys:
    def __init__(self, name: bytes) -> None:
        self.ids, self.entries, self.claims = name + b"/ids/", name + b"/entries/", name + b"/claims/"
        self.failed, self.workers = name + b"/failed/", name + b"/workers/"
        self.claims_and_entries = self.claims, prefix_end(self.entries)

    def new_entry(self, job_id: bytes, revision: int) -> bytes:
        return b"%s%016x/%s" % (self.entries, revision, job_id)

    def entry(self, item: KeyValue) -> Entry:
        place = item.key.removeprefix(self.entries)
        match = _PLACE.fullmatch(place)
        if match is None or not item.value.isdigit():
            raise errors.Conflict(f"a queue needs its prefix for itself, but {item.key!r} is no job", ABORTED)
        job_id = match[1]
        keys = self.claims + place, self.ids + job_id, self.failed + job_id
        return Entry(job_id.decode(errors="replace"), int(item.value), item, *keys)

    def unclaimed(self, entries: list[KeyValue], claims: list[KeyValue]) -> list[KeyValue]:
        """Return the entries without a claim. Raise Conflict for a claim that would never end."""
        for claim in claims:
            if not claim.lease:
                raise errors.Conflict(
                    f"the claim {claim.key!r} has no lease, so its job would wait for ever: "
                    "delete that key if its worker has stopped",
                    ABORTED,
                )
        claimed = {self.entries + item.key.removeprefix(self.claims) for item in claims}
        return [item for item in entries if item.key not in claimed]

    def frees_a_job(self, events: list[Event]) -> bool:
        """Return whether these events in `claims_and_entries` leave a job that can be claimed.

        Of a transaction's events for one job, the last tells: `Job` orders its operations so.
        """
        is_free: dict[bytes, bool] = {}
        for event in events:
            is_claim = event.key.startswith(self.claims)
            place = event.key.removeprefix(self.claims if is_claim else self.entries)
            is_free[place] = event.type == ("delete" if is_claim else "put")
        return any(is_free.values())


def in_line(workers: list[KeyValue]) -> list[KeyValue]:
    """Return the workers in the order in which they have asked. A key without a lease is only a copy."""
    return sorted((item for item in workers if item.lease), key=attrgetter("mod_revision"))


def not_taken_by(ahead: list[KeyValue], unclaimed: list[KeyValue]) -> list[KeyValue]:
    """Return the jobs that remain if each worker of a line takes the first that was there when it asked."""
    taken = 0
    for worker in ahead:
        if taken < len(unclaimed) and unclaimed[taken].mod_revision < worker.mod_revision:
            taken += 1
    return unclaimed[taken:]
