"""Python's clients survive a stranded member's GOAWAY. `proof_libraries.py` has those of Java and Node."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.clusters.libraries.scene import Scene, check_survival


@pytest.mark.parametrize("library", ["typed", "grpcio"])
def test_a_client_reconnects_and_keeps_its_lease_and_its_watch(library: str, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.clusters.libraries.in_python", library]
    with ExitStack() as stack:
        check_survival(Scene(tmp_path, stack), command)
