"""Adds the costly facts to the observer's: hashes, certificates, roles and the keys that fill the database.

Work that grows with the data is bounded by `Effort`, and keeps one member busy at a time. A Go member answers
nothing while it hashes, so it does that only with `Effort.FULL`, or while the alarm CORRUPT stops it anyway.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from enum import Enum, auto

from pyetcd import explore
from pyetcd.base.gotext import decimal_size
from pyetcd.client.admin_results import KvHash
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import AuthenticationFailed, Compacted, EtcdError, PermissionDenied
from pyetcd.explore import Progress
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.explore.observing.limit_use import STORED, stores_limits
from pyetcd.explore.observing.observer import Observer
from pyetcd.proto.errors import CORRUPT, USER_NOT_FOUND
from pyetcd.tools.doctor import handshakes

WATCH_SECONDS = 2.0
HASH_BYTES_MAX = 1_000_000_000
HASH_SECONDS = 600.0
HASH_ROUNDS = 4
SCAN_SECONDS = 5.0
SCAN_BYTES_MAX = 256_000_000
NOT_HASHED = "The hashes were not compared"
_PAGED_BYTES_MAX = 16_000_000
_STALLS = "`doctor --full` does that, but a Go member answers nothing while it hashes"
_ROLES_MAX = 200
_NO_ROLES = "The roles were not read"
_NO_USER = "the certificate or token names no user of this cluster; log in with --user"


class Effort(Enum):
    """How much load an examination may put on the cluster."""

    LIGHT = auto()  # asks only for status, metrics and one key, so it may be repeated every few seconds
    BOUNDED = auto()  # has pyetcd hash up to HASH_BYTES_MAX, and reads a part of a crowded database
    FULL = auto()


def observe(client: Client, effort: Effort = Effort.BOUNDED, *, seconds: float = WATCH_SECONDS) -> Observed:
    """Sample every member twice, `seconds` apart. Raise AuthenticationFailed for bad credentials."""
    with closing(Observer(client)) as observer:
        observed = observer.watch(seconds)
        for seen in observed.endpoints:
            if isinstance(seen.last.failure, AuthenticationFailed):
                raise seen.last.failure
        if effort is Effort.LIGHT:
            return unhashed(observed)
        config = client.config
        certificates, unchecked = handshakes.certificates(observed.members, config.tls, config.dial_timeout)
        observed = replace(observed, certificates=tuple(certificates), unchecked=tuple(unchecked))
        for step, gap in (
            (_with_hashes, NOT_HASHED),
            (_with_space, "The keys were not read"),
            (_with_roles, _NO_ROLES),
            (_with_limits, "The limits were not read"),
        ):
            try:
                observed = step(observed, observer, effort)
            except (PermissionDenied, AuthenticationFailed) as error:
                observed = _with_gap(observed, f"{gap}: {error}.")
            except (EtcdError, explore.Refused) as error:
                if USER_NOT_FOUND.message in str(error):
                    observed = _with_gap(observed, f"{gap}: {_NO_USER}.")
                else:
                    observed = replace(observed, failed=(*observed.failed, f"{gap}: {error}."))
    return observed


def _with_gap(observed: Observed, sentence: str) -> Observed:
    return replace(observed, unchecked=(*observed.unchecked, sentence))


def unhashed(observed: Observed) -> Observed:
    """Add the remark that the hashes were not compared, if there are several voters."""
    if len(observed.voters) <= 1:
        return observed
    return replace(observed, unchecked=(f"{NOT_HASHED}: only a thorough check does that.",))


def _up_to_date(observed: Observed) -> list[Seen]:
    """Return the voters and replicas that can be asked for data, the leader last."""
    current = [seen for seen, _ in observed.responding if seen.serves and not observed.entries_behind(seen)]
    return sorted(current, key=lambda seen: seen.role == "leader")


def _with_hashes(observed: Observed, observer: Observer, effort: Effort) -> Observed:
    """Add the members' hashes, if the database is small enough for `effort`.

    A single voter is hashed too, because that makes pyetcd verify its pages.
    """
    current = _up_to_date(observed)
    if len(current) == 1 and len(observed.voters) > 1:
        observed = _with_gap(observed, f"{NOT_HASHED}: only {current[0].name} could be asked.")
    if not current or (len(current) == 1 and current[0].is_go):
        return observed
    size = max(seen.status.db_size_in_use for seen in current if seen.status)
    if size > HASH_BYTES_MAX and effort is not Effort.FULL:
        raise explore.Refused(f"each member would read {decimal_size(size)}, which needs `doctor --full`")
    clients = {seen.member.id: observer.client_at(seen.endpoint) for seen in current}
    revision = min(seen.status.revision for seen in current if seen.status)
    is_alarmed = any("CORRUPT" in text for _, status in observed.responding for text in status.errors)
    if effort is Effort.FULL or is_alarmed:
        return _compare_hashes(observed, clients, revision, lambda id, at: _hash(clients[id], at))
    # A balancer may pass the request to any member.
    are_all_ours = all(seen.is_pyetcd for seen in observed.voters)
    ours = [seen for seen in current if seen.is_pyetcd and (are_all_ours or not seen.is_balanced)]
    if ours:
        observed = _with_hashes_of_pyetcd(observed, observer, ours, revision)
    if len(current) in (1, len(ours)):
        return observed
    if size > _PAGED_BYTES_MAX:
        return _with_gap(observed, f"{NOT_HASHED}: {_STALLS}.")
    return _with_checksums_of_keys(observed, clients)


def _with_hashes_of_pyetcd(
    observed: Observed, observer: Observer, ours: list[Seen], revision: int
) -> Observed:
    """Add the hashes of these members. Each is sampled just before, because it may have been rolled back."""
    members = {seen.member.id: seen for seen in ours}
    clients = {id: observer.client_at(seen.endpoint) for id, seen in members.items()}

    def hash_of(id: int, at: int) -> KvHash | None:
        now = observer.again(members[id])
        if now.is_go or not now.status:
            raise explore.Refused(f"{now.name} has stopped or restarted")
        return _hash(clients[id], at)

    return _compare_hashes(observed, clients, revision, hash_of)


def _with_checksums_of_keys(observed: Observed, clients: dict[int, Client]) -> Observed:
    """Compare the keys of the members, which `clients` has by ID. Unlike hashes, that omits the history."""
    readable = {id: client for id, client in clients.items() if id not in observed.unreadable}
    for _ in range(HASH_ROUNDS):
        revision = min(client.maintenance.status().revision for client in readable.values())
        with suppress(Compacted):
            cursors = {id: Cursor(client, b"", revision=revision) for id, client in readable.items()}
            if any(cursor.restricted for cursor in cursors.values()):
                return _with_gap(observed, f"{NOT_HASHED}: this user may not read all keys.")
            found = {id: KvHash(_checksum(cursor), revision, 0) for id, cursor in cursors.items()}
            only_history_differs = len(set(found.values())) == 1 and len(set(observed.hashes.values())) > 1
            return observed if only_history_differs else replace(observed, hashes=found)
    return _with_gap(observed, f"{NOT_HASHED}: a compaction came in between each time.")


def _checksum(cursor: Cursor) -> int:
    crc = 0
    for page in cursor.pages():
        for kv in page:
            about = (kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.lease, len(kv.value))
            crc = zlib.crc32(repr(about).encode() + kv.value, crc)
    return crc


def _compare_hashes(
    observed: Observed,
    clients: dict[int, Client],
    revision: int,
    hash_of: Callable[[int, int], KvHash | None],
) -> Observed:
    """Hash the members at one revision. A difference counts only if a second round shows it too.

    `clients` are by member ID, and `revision` is the lowest that the members have reported so far. `hash_of`
    takes an ID and a revision.
    """
    has_differed = False
    for _ in range(HASH_ROUNDS):
        latest = {client.maintenance.status().revision for client in clients.values()}
        is_idle = latest == {revision}
        revision = min(latest)
        # An idle cluster may be compacted at its latest revision. Only 0 then gives a fresh hash.
        hash_revision = 0 if is_idle else revision
        with suppress(Compacted):
            responses = {id: hash_of(id, hash_revision) for id in clients}
            hashes = {id: response for id, response in responses.items() if response}
            observed = replace(observed, unreadable=tuple(responses.keys() - hashes.keys()))
            if len({(each.revision, each.compact_revision) for each in hashes.values()}) > 1:
                continue
            if len(set(hashes.values())) < 2:
                return replace(observed, hashes=hashes)
            if has_differed:
                if any(_may_have_keys(client, revision) for client in clients.values()):
                    return replace(observed, hashes=hashes)
                # Healthy members have several hashes for a compacted store without keys (see `mvcc.hash`).
                return observed
            has_differed = True
    raise explore.Refused("the members were at different revisions or compactions each time")


def _hash(client: Client, revision: int) -> KvHash | None:
    """Return a member's hash at a revision, or None if it finds its database damaged."""
    try:
        # A member that restarts meanwhile may come back as Go etcd.
        return client.maintenance.hash_kv(revision, timeout=HASH_SECONDS, retry=False)
    except EtcdError as error:
        if error.message != CORRUPT.message:
            raise
        return None


def _may_have_keys(client: Client, revision: int) -> bool:
    try:
        return client.range(b"", prefix=True, count_only=True, revision=revision, serializable=True).total > 0
    except Compacted:
        raise
    except EtcdError:  # as during the alarm CORRUPT
        return True


def _with_space(observed: Observed, observer: Observer, effort: Effort) -> Observed:
    """Read history and keys from a follower, if a finding will show them. The progress is in keys."""
    current = [seen for seen in _up_to_date(observed) if seen.member.id not in observed.unreadable]
    if not current or not any(seen.is_crowded and not seen.is_replica for seen, _ in observed.responding):
        return observed
    began = time.monotonic()
    scan = None
    for step in explore.space(observer.client_at(current[0].endpoint), depth=2, most=5, history="latest"):
        replayed = step.result.replayed
        if replayed is None:  # the history comes first, and has its own bound
            began = time.monotonic()
            continue
        scan = Progress(step.done - replayed.revisions, step.total - replayed.revisions, step.result)
        is_over_budget = step.result.total.size > SCAN_BYTES_MAX or time.monotonic() - began > SCAN_SECONDS
        if is_over_budget and effort is not Effort.FULL:
            break
    return replace(observed, space=scan)


def _with_limits(observed: Observed, observer: Observer, effort: Effort) -> Observed:
    """Look for keys of limits, unless a member's metrics tell of them."""
    current = _up_to_date(observed)
    if not current or any(seen.metrics.series(STORED) for seen in current):
        return observed
    return replace(observed, stores_limits=stores_limits(observer.client_at(current[0].endpoint)))


def _with_roles(observed: Observed, observer: Observer, effort: Effort) -> Observed:
    """Read each role's permissions. That goes through the log, so a cluster without accounts is spared."""
    current = _up_to_date(observed)
    if not current:
        return observed
    client = observer.client_at(current[0].endpoint)
    if current[0].metrics.whole("etcd_debugging_auth_revision") <= 1 and not client.auth.token():
        return observed
    roles = client.auth.roles()
    if len(roles) > _ROLES_MAX and effort is not Effort.FULL:
        return _with_gap(observed, f"{_NO_ROLES}: {len(roles):,} of them need `doctor --full`.")
    return replace(observed, roles={role: client.auth.permissions(role) for role in roles})
