"""Shared fixtures: an in-memory network that replaces the native wire, and the captured log."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyetcd.base import logs
from tests.member.peer.memory_network import Net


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
