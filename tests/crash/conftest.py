"""Fixtures for the crash tests. The server processes come from tests/interop."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.crash import crash_seed
from tests.crash.crash_member import Crashable
from tests.crash.crash_seed import Seed, make_seed


@pytest.fixture(scope="session")
def seed(tmp_path_factory: pytest.TempPathFactory) -> Seed:
    """A data directory with some history, to be copied and damaged."""
    return make_seed(tmp_path_factory.mktemp("seed"))


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Crashable]:
    """The executable on a directory of its own, not started yet."""
    made = Crashable(tmp_path)
    yield made
    made.close()


@pytest.fixture(scope="session")
def many_keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a member with 200,000 keys, to be copied."""
    return crash_seed.many_keys(tmp_path_factory.mktemp("keys"))


@pytest.fixture(scope="session")
def many_revisions(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a member with 30,000 revisions of 2,000 keys, to be copied."""
    return crash_seed.many_revisions(tmp_path_factory.mktemp("revisions"))
