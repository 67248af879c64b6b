"""Checks what the members depend on: disks, the network and certificates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from pyetcd.explore import key_text
from pyetcd.explore.metrics import Scrape
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.tools.doctor.checks.wording import DAY, expiring, moment, names, with_peer_urls
from pyetcd.tools.doctor.findings import Finding, Severity

EXPIRY_WARNING_SECONDS = 30 * DAY
EXPIRY_CRITICAL_SECONDS = 7 * DAY
# Of the lifetime. Tools commonly renew a certificate when a third of it is left.
_EXPIRY_WARNING_SHARE = 0.25
_EXPIRY_CRITICAL_SHARE = 0.1
OUTLIERS_MIN = 5


class Latency(NamedTuple):
    """The limits for a histogram of latencies.

    Half of at least `count_min` observations must stay within `usual_seconds`, and 99 % within
    `rare_seconds`. Both are bounds of the histogram's buckets.
    """

    histogram: str
    noun: str
    count_min: int
    usual_seconds: float
    rare_seconds: float


SYNCS = Latency(
    histogram="etcd_disk_wal_fsync_duration_seconds",
    noun="syncs",
    count_min=5,
    usual_seconds=0.064,
    rare_seconds=0.512,
)
# A member records its moving average twice every 30 seconds, so one slow probe shows several times.
ROUND_TRIPS = Latency(
    histogram="etcd_network_peer_round_trip_time_seconds",
    noun="round trips",
    count_min=10,
    usual_seconds=0.1024,
    rare_seconds=0.2048,
)


def _excess(metrics: Scrape, limit: Latency, **labels: str) -> str:
    """Describe how a histogram breaks its limit, or return an empty string."""
    count = metrics.whole(f"{limit.histogram}_count", **labels)
    for seconds, least in (
        (limit.usual_seconds, max(limit.count_min, count / 2)),
        (limit.rare_seconds, max(OUTLIERS_MIN, limit.count_min, count / 100)),
    ):
        slow = metrics.slower_than(limit.histogram, seconds, **labels)
        if slow >= least:
            mean = (metrics.value(f"{limit.histogram}_sum", **labels) or 0) / count
            took = f"took more than {seconds * 1000:.0f} ms, and the mean is {mean * 1000:.0f} ms"
            return f"{slow:,} of {count:,} {limit.noun} {took}"
    return ""


def disk(observed: Observed) -> Iterator[Finding]:
    """Report each member whose log syncs are slow, or whose disk hangs although `quorum` counts on it."""
    slow = {}
    for seen, _ in observed.responding:
        if seen.hang and observed.takes_part(seen):
            evidence, advice = (
                f"{seen.name} {seen.hang.value}",
                "# Mend that disk. Stop no other member meanwhile.",
            )
            yield Finding("disk", "critical", f"The disk of {seen.name} hangs.", (evidence,), (advice,))
        description = _slow_syncs(seen)
        if description:
            slow[seen.member.id] = description
    sound = [seen for seen in observed.voters if seen.serves and not seen.hang and seen.member.id not in slow]
    for seen, status in observed.responding:
        if seen.member.id not in slow:
            continue
        leads = status.leader == status.member_id
        cure = ["# Stop other writers on its disk, or give its --wal-dir a faster one."]
        if leads and sound:
            cure.append(f"etcdctl move-leader {sound[0].hex_id}")
        owner = f"the leader {seen.name}" if leads else seen.name
        summary = f"The disk of {owner} is slow."
        yield Finding("disk", "warning", summary=summary, evidence=(slow[seen.member.id],), cure=tuple(cure))


def _slow_syncs(seen: Seen) -> str:
    """Describe a member's slow syncs, or return an empty string.

    A long past would hide a disk that has just become slow, so the examination's own syncs come first.
    """
    if seen.first.metrics.families:
        recent = _excess(seen.metrics.since(seen.first.metrics, SYNCS.histogram), SYNCS)
        if recent:
            return f"during the examination, {recent}"
    overall = _excess(seen.metrics, SYNCS)
    if overall:
        return f"since its start, {overall}"
    return ""


def network(observed: Observed) -> Iterator[Finding]:
    """Report slow links between members, and name the member that they have in common.

    A replica may be far away, because no election and no commit waits for it.
    """
    running = [seen for seen in observed.members if observed.is_running(seen)]
    peers = [seen for seen in running if not seen.is_shadow and not seen.is_replica]
    slow = []
    for seen in peers:
        for other in peers:
            text = _excess(seen.metrics, ROUND_TRIPS, To=other.hex_id)
            if text:
                slow.append((seen, other, text))
    if slow:
        common = [peer for peer in peers if all(peer in (seen, other) for seen, other, _ in slow)]
        if len(common) == 1:
            summary = f"The network to {names(common)} is slow."
        else:
            summary = "The network between members is slow."
        evidence = tuple(f"from {seen.name} to {other.name}, {text}" for seen, other, text in slow)
        cure = (
            "# Look for a congested link or a starved CPU. If the members are far apart, restart each with:",
            "#   --heartbeat-interval 500 --election-timeout 5000",
        )
        yield Finding("network", "warning", summary, evidence, cure)


def lookups(observed: Observed) -> Iterator[Finding]:
    """Report members that cannot resolve the name of a running peer. A stopped pod has no name to resolve."""
    evidence = tuple(
        f"{seen.name} cannot look up {with_peer_urls(other)}"
        for seen in observed.members
        for other in observed.members
        if seen.metrics.whole("pyetcd_peer_lookup_failing", To=other.hex_id) and observed.is_running(other)
    )
    if evidence:
        summary = "Members cannot resolve their peers' names, so they could not connect after a restart."
        cure = ("# Mend the name server or its records, and restart no member until then.",)
        yield Finding("names", "warning", summary, evidence, cure)


def expiry_severity(left_seconds: float, lifetime_seconds: float) -> Severity | None:
    """Tell how urgent a certificate's renewal is, or return None if it is not due."""
    if left_seconds < min(EXPIRY_CRITICAL_SECONDS, _EXPIRY_CRITICAL_SHARE * lifetime_seconds):
        return "critical"
    if left_seconds <= min(EXPIRY_WARNING_SECONDS, _EXPIRY_WARNING_SHARE * lifetime_seconds):
        return "warning"
    return None


def certificates(observed: Observed) -> Iterator[Finding]:
    """Report the certificates that have expired, or will soon."""
    places: dict[tuple[float, str, float], list[str]] = defaultdict(list)
    for each in observed.certificates:
        places[each.expires, each.subject, each.lifetime_seconds].append(each.place)
    known_expiries = {each.expires for each in observed.certificates}
    for seen, _ in observed.responding:  # a handshake shows neither authorities nor what a member dials with
        for flag, expires in seen.metrics.certificate_ends().items():
            if flag.endswith("-file") and expires not in known_expiries:
                lifetime = seen.metrics.certificate_lifetime(flag)
                places[expires, f"in --{flag}", lifetime].append(f"loaded by {seen.name}")
    for (expires, subject, lifetime), where in sorted(places.items()):
        left = expires - observed.now
        severity = expiry_severity(left, lifetime)
        if severity is None:
            continue
        evidence = (f"valid until {moment(expires)}", *where)
        cure = (
            "# Put a renewed one at the old path, and do not restart members. If no tool has issued it:",
            "#   openssl x509 -x509toreq -in OLD.crt -signkey OLD.key -copy_extensions copy |"
            " openssl x509 -req -CA CA.crt -CAkey CA.key -copy_extensions copy -days 365 -out NEW.crt",
        )
        summary = f"The certificate {key_text(subject.encode()) or 'without a name'} {expiring(left)}."
        yield Finding("certificates", severity, summary, evidence, cure)
