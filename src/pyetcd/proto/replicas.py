"""Marks a learner as a replica (`etcd --replica`), for other members and for clients.

As a shadow does, a replica publishes its name with a prefix, which Go members store too. So no member ever
sees it as an ordinary learner that has started.
"""

from __future__ import annotations

PREFIX = "replica:"


def published(name: str) -> str:
    """Return the name under which a replica appears in the member list."""
    return PREFIX + unmarked(name)


def unmarked(name: str) -> str:
    """Return a listed name as the member's `--name` has it."""
    return name.removeprefix(PREFIX)


def is_replica(name: str, is_learner: bool) -> bool:
    """Return whether a listed member is a replica. One that has been promoted is an ordinary voter."""
    return is_learner and name.startswith(PREFIX)
