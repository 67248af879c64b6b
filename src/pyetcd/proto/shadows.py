"""Marks a learner as a shadow (`etcd --shadow`), for other members and for clients.

A shadow publishes its name with a prefix. Every member stores that, Go's too, and shows it in the member
list. A learner has no name until it publishes one, so nobody sees a shadow as an ordinary started learner.
"""

from __future__ import annotations

PREFIX = "shadow:"


def is_shadow(name: str, is_learner: bool) -> bool:
    """Whether a listed member is a shadow. One that an operator has promoted is an ordinary voter."""
    return is_learner and name.startswith(PREFIX)
