"""A pytest plugin that keeps the evidence of failed tests in the folder that `KEEP_FAILURES` names.

`tests.txt` gets a line with the reason for each failure. The members' logs go into a folder for each test
file, because the tests of a file may share their members.
"""

import os
import shutil
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from functools import wraps
from pathlib import Path

import pytest

REASON_LENGTH_MAX = 200
# pytest's temporary directory, and what earlier files have left in it
TEMPORARY = pytest.StashKey[tuple[Path, set[Path]]]()

_folder = Path(os.environ["KEEP_FAILURES"]).absolute() if os.environ.get("KEEP_FAILURES") else None
_outputs: deque[tuple[str, Callable[[], str]]] = deque(maxlen=20)


def keep_on_failure(name: str, text: Callable[[], str]) -> None:
    """Register a log that is only in memory. Files named `*.log` in temporary directories need no call."""
    _outputs.append((name, text))


@pytest.fixture(scope="module", autouse=True)
def _logs_of_this_file(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[None]:
    base = tmp_path_factory.getbasetemp()
    pytestconfig.stash[TEMPORARY] = base, set(base.iterdir())
    yield
    _outputs.clear()


@pytest.fixture(scope="session", autouse=True)
def _logs_of_public_clusters() -> Iterator[None]:
    """The tests' own harness registers its logs. `pyetcd.testing` cannot."""
    from pyetcd.testing import Cluster  # only after the session has checked the compiled modules

    start = Cluster.start

    @wraps(start)
    def kept(cluster: Cluster, *arguments: float, **named: float) -> None:
        for member in cluster:
            keep_on_failure(f"{member.name}-{id(cluster):x}.log", member.log)
        start(cluster, *arguments, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Cluster, "start", kept)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and _folder and TEMPORARY in item.config.stash:
        with suppress(OSError):  # a test may have broken its file system, and that must not end the session
            _copy_logs(*item.config.stash[TEMPORARY], _folder / report.fspath.removesuffix(".py"))
    return report


def _copy_logs(base: Path, earlier: set[Path], target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    for name, text in list(_outputs):
        (target / name).write_text(text())
    for directory in set(base.iterdir()) - earlier:
        if not directory.is_symlink():
            for log in filter(Path.is_file, directory.rglob("*.log")):
                copy = target / log.relative_to(base)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(log, copy)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    reports = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
    if reports and _folder and not hasattr(config, "workerinput"):
        _folder.mkdir(parents=True, exist_ok=True)
        with (_folder / "tests.txt").open("a", errors="replace") as file:
            file.writelines(f"{report.nodeid}: {_reason(report)}\n" for report in reports)


def _reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)  # a failed import and a dead worker have none
    text = crash.message if crash else report.longreprtext.rpartition("\n")[2]
    return " ".join(text.split())[:REASON_LENGTH_MAX]
