"""A former check of the data directory. A start runs `side_files.check_not_barred` instead."""

from __future__ import annotations

from pyetcd.cluster.datadir import DataDir, Forgotten, forgotten_remedy
from pyetcd.cluster.side_files import why_forgotten
from pyetcd.storage.files import Files


def check_no_log_loss(files: Files, place: DataDir) -> None:
    """Raise Forgotten if an earlier run recorded that this member lost acknowledged entries."""
    why = why_forgotten(files, place)
    if why is not None:
        raise Forgotten(f"{place.forgotten}: {why}. {forgotten_remedy(place)}")
