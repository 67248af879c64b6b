"""Measures the time from a start until the member or cluster serves a linearizable read.

`first` starts one member in an empty directory. `together` kills three members at once, like a power cut,
restarts them, and waits until all serve.
"""

from __future__ import annotations

import time

from bench.results import Comparison
from bench.rounds import Settings, both_clusters, progress
from bench.servers import KINDS, Server
from bench.workloads import (
    FIRST_START,
    FIRST_START_TITLE,
    MEMBERS,
    SLOW_START,
    SLOW_START_TITLE,
    START,
    STARTS_PER_ROUND,
    TOGETHER,
    TOGETHER_TITLE,
)


def first(settings: Settings) -> Comparison:
    return _alone(settings, Comparison(FIRST_START, FIRST_START_TITLE), None)


def throttled(settings: Settings) -> Comparison:
    return _alone(settings, Comparison(SLOW_START, SLOW_START_TITLE), 0.1)


def _alone(settings: Settings, comparison: Comparison, cores: float | None) -> Comparison:
    for number in range(1, settings.rounds + 1):
        for kind in KINDS * STARTS_PER_ROUND:
            server = Server(kind, settings.programs)
            try:
                _note(settings, comparison, number, kind, server.start(cores))
            finally:
                server.discard()
    return comparison


def together(settings: Settings) -> Comparison:
    comparison = Comparison(TOGETHER, TOGETHER_TITLE)
    with both_clusters(settings, MEMBERS) as clusters:
        for number in range(1, settings.rounds + 1):
            for kind, cluster in clusters.items():
                for member in cluster.members:
                    member.kill()
                began = time.monotonic()
                for member in cluster.members:
                    member.begin()
                for member in cluster.members:
                    member.wait_healthy()
                _note(settings, comparison, number, kind, time.monotonic() - began)
    return comparison


def _note(settings: Settings, comparison: Comparison, number: int, kind: str, seconds: float) -> None:
    comparison.note(kind, START, seconds)
    progress(f"{comparison.name} {number}/{settings.rounds} {kind:6}  {seconds:.2f} s")
