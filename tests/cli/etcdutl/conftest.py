"""Snapshots to work on, and etcdutl called in this process."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cli.etcdutl.utl_runner import Made, Utl, make_snapshot
from tests.go_programs import go_program

BUILD_SECONDS = 900


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Give tests that use a Go program enough time to build it."""
    for item in items:
        if {"go_etcdutl", "goetcd"}.intersection(getattr(item, "fixturenames", ())):
            item.add_marker(pytest.mark.timeout(BUILD_SECONDS))


@pytest.fixture(scope="session")
def made(tmp_path_factory: pytest.TempPathFactory) -> Made:
    """A snapshot from a real etcd 3.5, with the hash and revision that the server reported."""
    return make_snapshot(tmp_path_factory.mktemp("made"))


@pytest.fixture(scope="session")
def go_etcdutl() -> Path:
    """The executable of real etcdutl 3.7.5."""
    return go_program("etcdutl")


@pytest.fixture(scope="session")
def goetcd() -> Path:
    """The executable of real etcd 3.7.5."""
    return go_program("goetcd")


@pytest.fixture
def utl(capfd: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Utl:
    monkeypatch.chdir(tmp_path)
    return Utl(capfd)
