"""Runs the real `helm` and `kubectl` on the chart."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.support.conda_programs import conda_program

CHART = Path(__file__).parents[2] / "packaging/helm/pyetcd"
RELEASED = Path(__file__).with_name("pyetcd-0.8.0.tgz")  # the oldest chart from which one may upgrade
SECONDS = 700

Object = dict[str, Any]

# Every feature that is off by default, apart from the restore.
EVERYTHING: Object = {
    "tls": {
        "client": {"enabled": True, "requireCertificates": True},
        "peer": {"enabled": True},
        "certManager": {"issuerRef": {"name": "authority"}},
    },
    "auth": {"enabled": True, "secret": "root"},
    "archive": {"enabled": True, "claim": "archive", "keySecret": "archive", "credentialsSecret": "bucket"},
    "backup": {"enabled": True, "claim": "backups"},
    "serviceMonitor": {"enabled": True},
    "prometheusRule": {"enabled": True},
}


class Refused(Exception):
    """A tool has failed. The text is its error."""


def helm(*arguments: str | Path, values: Object | None = None, kubeconfig: Path = Path(os.devnull)) -> str:
    flags = () if values is None else ("--values=-",)
    return run_tool("helm", *arguments, *flags, text=json.dumps(values), kubeconfig=kubeconfig)


def run_tool(name: str, *arguments: str | Path, text: str = "", kubeconfig: Path = Path(os.devnull)) -> str:
    """Return the tool's output. It never sees the user's own clusters or settings."""
    done = subprocess.run(
        [conda_program(name), *arguments],
        input=text,
        env={"KUBECONFIG": str(kubeconfig), "HOME": str(kubeconfig.parent)},
        capture_output=True,
        text=True,
        timeout=SECONDS,
    )
    if done.returncode:
        raise Refused(done.stderr or done.stdout)
    return done.stdout


def render(
    values: Object, release: str = "store", namespace: str = "apps", chart: Path = CHART
) -> Mapping[str, Object]:
    """Return the objects by KIND/NAME."""
    text = helm("template", release, chart, f"--namespace={namespace}", values=values)
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in yaml.safe_load_all(text) if each}


def selects(selector: Mapping[str, str], thing: Object) -> bool:
    return selector.items() <= thing["metadata"].get("labels", {}).items()
