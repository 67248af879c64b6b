"""A namespace for each proof, in the cluster that `lab` has started."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.chart.stage import Site


@pytest.fixture(scope="session")
def lab() -> Path:
    if "CHART_LAB" not in os.environ:
        pytest.fail("the proofs need nodes: run `make test-chart`", pytrace=False)
    return Path(os.environ["CHART_LAB"])


@pytest.fixture
def site(lab: Path) -> Iterator[Site]:
    with closing(Site(lab / "shared")) as site:
        yield site
