"""A helper of the page's actions in the first 0.2.0."""

from __future__ import annotations

from pyetcd.explore.overview import Overview, overview_of
from pyetcd.ui.cluster import latest
from pyetcd.ui.context import Context


def latest_overview(context: Context) -> Overview:
    return overview_of(latest(context))
