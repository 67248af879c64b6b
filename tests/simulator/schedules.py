"""Plays named, scripted schedules: past bugs of pyetcd (`past_here`, `past_membership`) and of etcd
(`past_etcd`), and other guarantees (`promises`, `archiving`, `piloting`, `belonging`, `flowing`).

python -m tests.simulator.schedules [NAMES]     plays these, or all

`test_schedules.py` plays each in a process of its own.
"""

from __future__ import annotations

import os
import sys

if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "PYTHONHASHSEED": "0"})
    from tests.simulator import (
        archiving,
        belonging,
        flowing,
        past_etcd,
        past_here,
        past_membership,
        piloting,
        promises,
    )
    from tests.simulator.patches import install, prepare

    install()
    prepare()
    modules = past_here, past_membership, past_etcd, promises, archiving, piloting, belonging, flowing
    for schedule in (schedule for module in modules for schedule in module.SCHEDULES):
        if len(sys.argv) == 1 or schedule.name in sys.argv[1:]:
            schedule.play()
            print(schedule.name, flush=True)
