"""Finds how many processors this process may keep busy.

More threads would use up a cgroup's quota early in each period, and the kernel would pause the loop too.
"""

from __future__ import annotations

import math
import os
import sys
from contextlib import suppress
from pathlib import Path

from pyetcd.config import cgroups


def processor_limit(root: Path = Path("/")) -> int:
    """Return the lowest of the affinity's size and the cgroups' quotas, rounded up."""
    limits = [usable_processors()]
    for group in cgroups.folders("cpu", root):
        of_v1 = (cgroups.text(group / name) for name in ("cpu.cfs_quota_us", "cpu.cfs_period_us"))
        match cgroups.text(group / "cpu.max").split() or list(of_v1):
            case [quota, period] if quota.isdecimal() and period.isdecimal() and int(period):
                limits.append(math.ceil(int(quota) / int(period)))
    return max(1, min(limits))


def usable_processors() -> int:
    """Return how many processors this process may run on. If the system does not tell, that is all."""
    if sys.platform == "linux":
        with suppress(OSError):
            return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1
