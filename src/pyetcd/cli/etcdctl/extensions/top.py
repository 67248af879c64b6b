"""`top`: shows a cluster's activity on a screen that refreshes every few seconds, or prints it once."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.top_samples import ChangeWatch, Polling
from pyetcd.cli.etcdctl.extensions.top_view import ClusterView
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.interrupts import Canceled, Interrupts
from pyetcd.cli.etcdctl.session import settings_of, typed_client
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.cli.screen import NoScreen, Screen
from pyetcd.explore.observing.facts import Observed
from pyetcd.explore.observing.observer import Observer

NS = 1e-9
INTERVAL_MIN = 0.1
FIRST_SECONDS = 0.25  # the refresh interval until a member responds
HOTTEST_MAX = 100
ONCE_COLUMNS, ONCE_ROWS, ONCE_HOTTEST = 200, 1000, 10
QUIT = ("q", "Q")


def top(call: Invocation) -> None:
    interval, depth = call.number("interval") * NS, call.number("depth")
    if interval < INTERVAL_MIN:
        raise Exit(BAD_ARGS, "--interval must not be shorter than 100ms")
    if depth < 1:
        raise Exit(BAD_ARGS, "--depth must not be less than 1")
    settings = settings_of(call)
    if settings.format != "simple":
        raise Exit(BAD_FEATURE, f"{settings.format} not supported as output format")
    observer = Observer(typed_client(settings), finds_members=call.on("cluster"))
    changes = ChangeWatch(settings, depth, interval) if call.on("prefixes") else None

    def view(observed: Observed, hottest_max: int) -> ClusterView:
        note = changes.failure if changes else ""
        hottest = changes.prefixes.hottest(hottest_max, time.monotonic()) if changes and not note else None
        return ClusterView(observed, hottest, time.strftime("%H:%M:%S"), note=note, of_all=call.on("cluster"))

    code = _once(observer, interval, view) if call.on("once") else _live(observer, interval, view)
    sys.stdout.flush()
    os._exit(code)  # a thread may still wait for a response, and must not run during interpreter shutdown


def _once(observer: Observer, interval: float, view: Callable[[Observed, int], ClusterView]) -> int:
    """Print one view. Return 0 if any endpoint responded."""
    observed = observer.watch(interval)
    for _, text in view(observed, ONCE_HOTTEST).lines(ONCE_COLUMNS, ONCE_ROWS):
        emit(f"{text.rstrip()}\n")
    return 0 if any(seen.status for seen in observed.endpoints) else ERROR


def _live(observer: Observer, interval: float, view: Callable[[Observed, int], ClusterView]) -> int:
    """Redraw until the user quits, and return the exit code."""
    interrupts, polling = Interrupts(), Polling(observer, interval)
    try:
        with suppress(Canceled), Screen() as screen, interrupts.cancelable():
            while True:
                observed = polling.observed
                screen.draw(view(observed, HOTTEST_MAX).lines(*screen.size()))
                if screen.key(interval if observed.responding else min(interval, FIRST_SECONDS)) in QUIT:
                    break
    except NoScreen as why:
        print(f"Error: {why}; `--once` prints one view", file=sys.stderr)
        return BAD_FEATURE
    return 0
