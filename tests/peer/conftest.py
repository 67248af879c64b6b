"""Shared fixtures: an in-memory network that replaces the native wire, and the captured log."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from peer_fakes import Net

from pyetcd import logs

sys.path.append(str(Path(__file__).parents[1] / "member"))  # for `virtual_time`


@pytest.fixture
def net(monkeypatch: pytest.MonkeyPatch) -> Net:
    found = Net()
    found.install(monkeypatch)
    return found


@pytest.fixture
def printed(capfd: pytest.CaptureFixture[str]) -> Callable[[], str]:
    """Capture this test's log lines, unaffected by the sampling of lines that earlier tests repeated."""
    logs._output._seen.clear()
    return lambda: capfd.readouterr().err
