"""Members that apply the same log are equal, however each of them applies it.

`TWINS_SEED=1000 TWINS_ROUNDS=200` applies more logs than usual. A failure names the seed of its log, and the
first entry behind which two members differ.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import pyetcd
from pyetcd.store.mvcc import store
from tests.member import twin_members, virtual_time
from tests.member.twin_members import WAYS, apply, difference, read_record, write
from tests.support.missing import missing

SEED = int(os.environ.get("TWINS_SEED", "1"))
ROUNDS = int(os.environ.get("TWINS_ROUNDS", "3"))
ENTRIES = 150


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_members_that_apply_one_log_in_different_ways_are_equal(tmp_path: Path, seed: int) -> None:
    log, first = virtual_time.run(write(seed, ENTRIES, tmp_path / "first"))
    for name, way in WAYS.items():
        directory = tmp_path / name
        other = virtual_time.run(apply(log, way, random.Random(seed), directory))
        found = difference(first, other)
        assert not found, f"seed {seed}: {name} differs {found}"
        shutil.rmtree(directory)


def _without_compiled_modules(directory: str, names: list[str]) -> list[str]:
    return [name for name in names if name.endswith(".so") and ".abi3." not in name]


def test_compiled_and_interpreted_members_are_equal(tmp_path: Path) -> None:
    """The sources alone, without what was made of them, run in a process of their own."""
    if store.__file__.endswith(".py"):
        missing("mypyc", "nothing is compiled: run `make test-all`")
    shutil.copytree(Path(pyetcd.__file__).parent, tmp_path / "pyetcd", ignore=_without_compiled_modules)
    for seed in range(SEED, SEED + ROUNDS):
        command = [sys.executable, twin_members.__file__, str(seed), str(ENTRIES)]
        printed = subprocess.run(
            command, env={**os.environ, "PYTHONPATH": str(tmp_path)}, stdout=subprocess.PIPE, check=True
        ).stdout
        _, compiled = virtual_time.run(write(seed, ENTRIES, tmp_path / str(seed)))
        found = difference(compiled, read_record(json.loads(printed)))
        assert not found, f"seed {seed}: interpreted members differ {found}"
