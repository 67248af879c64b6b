"""A pytest plugin that ends the run with the dearest tests, and with all that exceed the budget.

It fails no test, because times depend on the machine. `--costs=FILE` writes the cost of every test.
"""

import os
from collections import defaultdict
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

import pytest

BUDGET_SECONDS = 20
DEAREST_COUNT = 10
CPU_SO_FAR = pytest.StashKey[float]()


@dataclass
class Cost:
    """A test's seconds. A process's CPU time counts for the test in which the process ends."""

    elapsed: float = 0.0
    cpu: float = 0.0

    def __str__(self) -> str:
        return f"{self.cpu:7.2f} s of CPU {max(0, self.elapsed - self.cpu):7.2f} s of waiting"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", type=Path, metavar="FILE", help="write each test's CPU and waiting time")


def pytest_collection_finish(session: pytest.Session) -> None:
    session.stash[CPU_SO_FAR] = _cpu_seconds()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    now = _cpu_seconds()
    report.cpu = now - item.session.stash[CPU_SO_FAR]
    item.session.stash[CPU_SO_FAR] = now
    return report


def _cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    costs: dict[str, Cost] = defaultdict(Cost)
    for reports in terminalreporter.stats.values():
        for report in reports:
            if hasattr(report, "cpu"):
                costs[report.nodeid].elapsed += report.duration
                costs[report.nodeid].cpu += report.cpu
    lines = [f"{costs[name]}  {name}" for name in sorted(costs, key=lambda name: -costs[name].elapsed)]
    if file := config.getoption("costs"):
        file.write_text("".join(f"{line}\n" for line in lines))
    beyond = sum(cost.elapsed > BUDGET_SECONDS for cost in costs.values())
    if beyond or len(lines) > DEAREST_COUNT:
        terminalreporter.section(f"the dearest tests; {beyond} exceed the budget of {BUDGET_SECONDS} s")
        for place, line in enumerate(lines[: max(beyond, DEAREST_COUNT)]):
            terminalreporter.write_line(line, yellow=place < beyond)
