"""Checks that the roles grant what their latest changes say."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from pyetcd.explore import key_text
from pyetcd.explore.observing.facts import Observed
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.tools.doctor.findings import Finding

_CURE = (
    "# Revoke the range, which removes all its permissions. Then grant the one that you mean:",
    "#   etcdctl role revoke-permission ROLE RANGE && etcdctl role grant-permission ROLE TYPE RANGE",
)


def permissions(observed: Observed) -> Iterator[Finding]:
    """Find roles with several permissions for one range. Go etcd leaves them when it fails to replace one."""
    granted: dict[tuple[str, bytes, bytes], list[str]] = defaultdict(list)
    for role, held in observed.roles.items():
        for each in held:
            granted[role, each.key, each.end].append(each.access)
    evidence = tuple(
        f"{key_text(role.encode())} has {' and '.join(accesses)} for {_range_words(key, end)}"
        for (role, key, end), accesses in granted.items()
        if len(accesses) > 1
    )
    if any(len(set(accesses)) > 1 for accesses in granted.values()):
        summary = "A role has different permissions for one range, and all of them hold."
        yield Finding("permissions", "warning", summary=summary, evidence=evidence, cure=_CURE)
    elif evidence:
        yield Finding(
            "permissions",
            "note",
            summary="A role has the same permission twice.",
            evidence=evidence,
            cure=_CURE,
        )


def _range_words(key: bytes, end: bytes) -> str:
    """Return a range as `etcdctl role` takes it."""
    start = '""' if key == b"\0" else key_text(key)
    if not end:
        return start
    if end == b"\0":
        return f"{start} --from-key"
    if end == prefix_end(key):
        return f"{start} --prefix"
    return f"{start} {key_text(end)}"
