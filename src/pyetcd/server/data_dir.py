"""Checks the top level of the data directory for a member, an old v2 proxy and stray files."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.store.cluster.datadir import SEEN_CLUSTER
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal.segments import ASIDE

_log = logs.get("etcdmain")


class DataDirLayoutError(Exception):
    """The directory cannot be used. `message` and `fields` are the log line."""

    def __init__(self, message: str, fields: Mapping[str, object]) -> None:
        super().__init__(message)
        self.message = message
        self.fields = fields


def look_at_data_dir(files: Files, path: str) -> bool:
    """Log the contents and return whether a member's data is there. Raises DataDirLayoutError."""
    try:
        names = sorted(files.listdir(path))
    except FileNotFoundError:
        names = []
    except OSError as error:
        why = f"open {path}: {os_error(error)}"
        raise DataDirLayoutError("failed to list data directory", {"dir": path, "error": why}) from None
    for name in names:
        if name not in ("member", "proxy", SEEN_CLUSTER) and ASIDE not in name:
            _log.warn("found invalid file under data directory", {"filename": name, "data-dir": path})
    if "member" in names and "proxy" in names:
        raise DataDirLayoutError("invalid datadir; both member and proxy directories exist", {})
    if "proxy" in names:
        raise DataDirLayoutError("v2 http proxy has already been deprecated in 3.6", {"dir-type": "proxy"})
    if "member" in names:
        _log.info("server has already been initialized", {"data-dir": path, "dir-type": "member"})
        return True
    _log.info("Initialize and start etcd server", {"data-dir": path, "dir-type": "empty"})
    return False
