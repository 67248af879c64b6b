"""Runs tests or one seed inside the copy, as the file `order.json` says, and bounds them.

Before each step it writes the step's name to the file `step`. So when this process fails, hangs or dies,
that file names the step. If the order asks for a record, nothing is bounded, and `reach.json` gets each
step's `Reach`.
"""

from __future__ import annotations

import faulthandler
import json
import os
import resource
import signal
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypedDict

import pytest
from hypothesis import Phase, settings

from tests.support.tracing import Tracer

MEMORY_BYTES = 2 << 30  # an endless loop may also allocate
START = "start"  # the step before the first: imports, and the collection of tests
START_SECONDS = 60.0
WAITING_FACTOR = 4  # a step that waits may take so many times its limit, because the machine may be busy
RUN_SECONDS = 60.0


class Order(TypedDict):
    files: list[str]  # to collect tests from. Without any, the steps are seeds: "seed 17"
    steps: dict[str, float]  # in order, with the limit of each in seconds of CPU time
    record: list[str]  # if not empty: the packages to record, for all tests of the files


class Reach(TypedDict):
    """The record of a step without a mutant."""

    failed: bool
    seconds: float
    lines: dict[str, list[int]]  # by module


class Probe:
    """Also a plugin of pytest."""

    def __init__(self, order: Order) -> None:
        self._order = order
        self._home = Path.cwd()
        self._reach: dict[str, Reach] = {}
        self._failed: set[str] = set()
        self._skipped: set[str] = set()
        self._tracer = Tracer(self._home / "src" / "pyetcd", order["record"]) if order["record"] else None

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        (self._home / "step").write_text(name)
        limit = self._order["steps"].get(name, START_SECONDS)
        if self._tracer is None:  # both end the process, whatever the mutant catches
            signal.setitimer(signal.ITIMER_PROF, limit)
            faulthandler.dump_traceback_later(limit * WAITING_FACTOR, exit=True, file=1)
        began = time.monotonic()
        yield
        if self._tracer is not None and name not in self._skipped:
            took = time.monotonic() - began
            lines = {module: sorted({to for _, to in arcs}) for module, arcs in self._tracer.take().items()}
            self._reach[name] = Reach(failed=name in self._failed, seconds=took, lines=lines)

    def save(self) -> None:
        if self._tracer is not None:
            (self._home / "reach.json").write_text(json.dumps(self._reach))

    def run_tests(self) -> int:
        options = ["-p", "no:cacheprovider", "--tb=line"]
        return pytest.main([*options, *([] if self._tracer else ["-x"]), *self._order["files"]], [self])

    def run_seeds(self) -> int:
        with self.step(START):
            from tests.simulator.runs.with_faults import Run
            from tests.simulator.world.patches import install, prepare

            install()
            prepare()
        for name in self._order["steps"]:
            with self.step(name):
                run = Run(int(name.removeprefix("seed ")), RUN_SECONDS)
                run.go()
                run.close()
        return 0

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self) -> Generator[None, object, object]:
        settings.register_profile("unshrunk", settings(), phases=(Phase.explicit, Phase.generate))
        settings.load_profile("unshrunk")
        with self.step(START):
            return (yield)

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        if self._tracer is None:
            found = {item.nodeid: item for item in items}
            items[:] = [found[name] for name in self._order["steps"] if name in found]

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        with self.step(item.nodeid):
            return (yield)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failed.add(report.nodeid)
        elif report.skipped:
            self._skipped.add(report.nodeid)


def main() -> int:
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    order: Order = json.loads(Path("order.json").read_text())
    probe = Probe(order)
    code = probe.run_tests() if order["files"] else probe.run_seeds()
    probe.save()
    return 0 if code == pytest.ExitCode.NO_TESTS_COLLECTED else code


if __name__ == "__main__":
    code = main()
    sys.stdout.flush()
    os._exit(code)  # without waiting for threads that a mutant has left
