"""Settings for all tests. Hypothesis has no deadlines, because timing depends on the machine. The session
refuses to run on compiled modules that do not match their sources."""

import runpy
import signal
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

settings.register_profile(
    "pyetcd", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("pyetcd")


def pytest_configure() -> None:
    # A shell starts background jobs with these ignored, and the programs that we signal would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    groups = runpy.run_path(str(Path(__file__).parents[1] / "scripts" / "compile.py"))["GROUPS"]
    stale = [name for group in groups for name in group.stale()]
    if stale:
        advice = "`make test` compiles, `make interpreted` goes without"
        pytest.exit(f"not as compiled: {', '.join(stale)}. {advice}", returncode=4)
