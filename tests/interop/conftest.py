"""Fixtures: Go executables, built once per session, and one pyetcd member per test."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.go_programs import go_program
from tests.interop.servers import Etcd

PROGRAMS = {"goetcd", "mainetcd", "full_goetcd", "gobolt", "gowal", "goclient"}
BUILD_SECONDS = 900


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Extend the timeout of tests that may first have to download and build a Go program."""
    for item in items:
        if PROGRAMS.intersection(getattr(item, "fixturenames", ())):
            item.add_marker(pytest.mark.timeout(BUILD_SECONDS))


@pytest.fixture(scope="session")
def goetcd() -> Path:
    """The executable of real etcd 3.7.5."""
    return go_program("goetcd")


@pytest.fixture(scope="session")
def mainetcd() -> Path:
    """The executable of real etcd 3.7.5 with all its flags."""
    return go_program("etcd")


@pytest.fixture(scope="session")
def gobolt() -> Path:
    """Go's bbolt, to look at, check and change database files."""
    return go_program("gobolt")


@pytest.fixture(scope="session")
def gowal() -> Path:
    """etcd's own packages, to read and write logs and snapshot files."""
    return go_program("gowal")


@pytest.fixture(scope="session")
def goclient() -> Path:
    """A program that makes typical calls through etcd's own Go client library."""
    return go_program("goclient")


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    member = Etcd(tmp_path)
    yield member
    member.close()
