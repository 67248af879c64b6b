"""Packs the Helm chart."""

from __future__ import annotations

from release import stages
from release.project import DIST, PACKAGING, VERSION, run

CHART = DIST / f"pyetcd-{VERSION}.tgz"


def build() -> None:
    run(stages.helm(), "package", PACKAGING / "helm" / "pyetcd", "--destination", DIST)
