"""Plays named schedules.

python -m tests.simulator.schedules [NAMES]     plays these, or all
python -m tests.simulator.schedules -           plays those that standard input names, one on each line
"""

from __future__ import annotations

import multiprocessing
import os
import sys
from collections.abc import Iterable
from importlib import import_module

from tests.simulator.schedules import MODULES


def main(names: Iterable[str]) -> int:
    """Play each schedule in a fork, so that none inherits another's state. Return 1 if any fails."""
    modules = [import_module(f"tests.simulator.schedules.{name}") for name in MODULES]
    schedules = {schedule.name: schedule for module in modules for schedule in module.SCHEDULES}
    from tests.simulator.world.patches import install, prepare

    install()
    prepare()
    has_failed = False
    for name in names or schedules:
        process = multiprocessing.get_context("fork").Process(target=schedules[name].play, name=name)
        process.start()
        process.join()
        print(name, "fails" if process.exitcode else "passes", flush=True)
        has_failed |= bool(process.exitcode)
    return int(has_failed)


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "PYTHONHASHSEED": "0"})
    sys.exit(main(map(str.strip, sys.stdin) if sys.argv[1:] == ["-"] else sys.argv[1:]))
