"""The member IDs that the autopilot gives out. Each shows that it does, and which member it replaces.

The member list is all that Go members pass on, and it has no room for notes. So the ID itself carries them.
Its upper half is a hash of the predecessor's upper half. Its lower half is a checksum of the upper one, which
differs for a learner that is meant to become a voter.
"""

from __future__ import annotations

import hashlib
from collections.abc import Set
from typing import Final

GENERATIONS_MAX: Final = 100  # an older ancestor is not recognized


def replacement_id(id: int, is_voter: bool) -> int:
    """Return the ID of the learner that replaces the member `id`."""
    return _sealed(_hash(b"heir", id >> 32), is_voter)


def replacement_ids(id: int) -> set[int]:
    return {replacement_id(id, False), replacement_id(id, True)}


def latest_replacements(id: int, among: Set[int]) -> set[int]:
    """Return those of `among` that have taken the place of the member `id` last, or none."""
    latest: set[int] = set()
    for _ in range(GENERATIONS_MAX):
        found = replacement_ids(id).intersection(among)
        if not found:
            break
        latest, id = found, replacement_id(id, False)
    return latest


def is_replacement(id: int) -> bool:
    """Whether the autopilot has made this ID."""
    return id in (_sealed(id >> 32, False), _sealed(id >> 32, True))


def is_meant_to_vote(id: int) -> bool:
    return id == _sealed(id >> 32, True)


def descends(id: int, ancestor: int) -> bool:
    """Whether `id` is `ancestor`, or has taken its place by the autopilot's replacements alone."""
    if id == ancestor:
        return True
    for _ in range(GENERATIONS_MAX):
        if id in replacement_ids(ancestor):
            return True
        ancestor = replacement_id(ancestor, False)
    return False


def _sealed(upper: int, is_voter: bool) -> int:
    return upper << 32 | _hash(b"voter" if is_voter else b"learner", upper)


def _hash(purpose: bytes, number: int) -> int:
    return int.from_bytes(hashlib.sha256(purpose + number.to_bytes(4, "big")).digest()[:4], "big")
