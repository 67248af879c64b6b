"""Examines a running cluster, Go's or ours, and changes nothing in it.

`observe` gathers facts through a blocking client, and bounds the load that this causes. `judge` turns them
into a report, and is a pure function. `etcdctl doctor` and the Cluster view of `etcdctl ui` show the report.

Start at `judging`, which lists the checks. `pyetcd.explore.observing` defines the facts and samples the cheap
ones, and this package's `costly_facts` adds the costly ones.
"""

from __future__ import annotations

from pyetcd.client.blocking.client import Client
from pyetcd.explore.observing.facts import Observed
from pyetcd.tools.doctor.costly_facts import WATCH_SECONDS, Effort, observe
from pyetcd.tools.doctor.findings import Finding, Report, Severity
from pyetcd.tools.doctor.judging import judge

__all__ = ["Effort", "Finding", "Observed", "Report", "Severity", "examine", "judge", "observe"]


def examine(client: Client, effort: Effort = Effort.BOUNDED, *, seconds: float = WATCH_SECONDS) -> Report:
    """Watch the cluster for `seconds`, and judge it. Raise AuthenticationFailed for bad credentials.

    A cluster that does not respond is a finding, not an error.
    """
    return judge(observe(client, effort, seconds=seconds))
