"""Every fuzz target passes its seeds and the inputs that once failed, and the bounds can fail."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec
from itertools import count
from math import inf

import pytest

from tests.fuzz import target as bounds
from tests.fuzz.target import FOUND, Target, failed_once, stretched, traced, within_bounds, within_memory
from tests.fuzz.targets import TARGETS
from tests.support.missing import missing


@pytest.mark.parametrize("name", TARGETS)
@traced()
def test_a_target_passes_its_seeds_and_what_once_failed(name: str) -> None:
    target = TARGETS[name]()
    for data in (*target.seeds, *(path.read_bytes() for path in failed_once(name))):
        target.run(data)  # a first call may import and cache
        within_memory(target, data)
        within_memory(target, stretched(data))


def test_the_fuzzer_starts_and_sees_the_branches_of_the_product() -> None:
    if find_spec("atheris") is None:
        missing("atheris", "atheris is missing: PyPI has it for Linux on x86-64, up to Python 3.14")
    subprocess.run([sys.executable, "-m", "tests.fuzz", "0", "peers"], check=True, timeout=390)
    assert (
        "Instrumenting pyetcd.member.peer.msgappv2" in (FOUND.parents[2] / "build/fuzz/peers.log").read_text()
    )


def test_no_kept_input_has_lost_its_target() -> None:
    assert {folder.name for folder in FOUND.iterdir()} <= set(TARGETS)


@traced()
def test_memory_that_grows_by_the_square_fails_on_a_short_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounds, "CPU_SECONDS", inf)
    copying = Target(lambda data: [data[at:] for at in range(len(data) // 8)], [])
    with pytest.raises(AssertionError, match="of memory"):  # noqa: PT012
        for number in range(10 * bounds.STRETCH_EVERY):
            within_bounds(copying, b"%d" % number)


@traced()
def test_time_out_of_proportion_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounds.time, "thread_time", count(step=2).__next__)
    with pytest.raises(AssertionError, match=r"5 bytes took 2\.0 s"):
        within_bounds(Target(lambda data: None, []), b"short")
