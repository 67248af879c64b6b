"""Settings for all tests. Hypothesis has no deadlines, because timing depends on the machine. The session
refuses to run on compiled modules that do not match their sources, and ends by saying what it skipped."""

import gc
import os
import runpy
import signal
import zlib
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from pyetcd.base.logs import lines
from pyetcd.base.logs.sinks import DescriptorSink

settings.register_profile(
    "pyetcd", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("pyetcd")
pytest.register_assert_rewrite("tests.support")
pytest_plugins = ["tests.support.budget", "tests.support.failures"]


def pytest_configure() -> None:
    # A shell starts background jobs with these ignored, and the programs that we signal would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    groups = runpy.run_path(str(Path(__file__).parents[1] / "scripts" / "compile.py"))["GROUPS"]
    if stale := sorted({name for group in groups for name in group.stale()}):
        advice = "Use `make test ARGS=...`, or run `make interpreted` first."
        pytest.exit(f"changed since the last compilation: {', '.join(stale)}. {advice}", returncode=4)


@pytest.fixture(scope="module", autouse=True)
def _lanes(request):
    """The members of half of the files have three lanes, as on four cores, unless PYETCD_LANES is set."""
    lanes = "3" if zlib.crc32(request.path.name.encode()) % 2 else "1"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYETCD_LANES", os.environ.get("PYETCD_LANES", lanes))
        yield


@pytest.fixture(scope="module", autouse=True)
def _short_collections():
    """A full collection would visit all that pytest and earlier files hold, and pause a test meanwhile."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _fresh_log():
    """The process has one log. Tools and embedded members set its outputs, and it drops frequent messages."""
    lines.setup("info", "json", [DescriptorSink(2)])
    lines._output._seen.clear()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """One line for each reason. pytest's own `-rs` would repeat a reason for every test."""
    reasons = Counter(report.longrepr[2] for report in terminalreporter.stats.get("skipped", []))
    for reason, count in reasons.most_common():
        terminalreporter.write_line(f"{count} skipped: {reason.removeprefix('Skipped: ')}", yellow=True)
