"""The state that all actions of one run share."""

from __future__ import annotations

from dataclasses import dataclass, field

from pyetcd import explore
from pyetcd.client.blocking.client import Client


@dataclass(slots=True)
class Context:
    """Actions run in several threads, so they replace a field's value and never change it in place."""

    client: Client
    monitor: explore.Monitor
    may_write: bool
    compared: dict[str, list[explore.Change]] = field(default_factory=dict)  # the latest import, by plan ID
