"""Cleans `ETCD_*` variables that come from an environment file with CRLF line ends or stray whitespace.

Shells keep the carriage return of such a file, and `docker run --env-file` keeps trailing blanks. etcd takes
both as part of the value. Here they are removed, unless a member may already depend on them: above all, a
member must find the data directory that etcd created from the same file. Every case logs a warning that names
the variable, never its value.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyetcd.base import logs
from pyetcd.config.flag_table import FLAGS
from pyetcd.config.flags import SECRETS

_BYTE_ORDER_MARK: Final = "\ufeff"
_MATCHED_EXACTLY: Final = SECRETS | {"name", "initial-cluster-token", "discovery-token"}
"""Other members and services compare these values byte by byte, so blanks in them may matter."""

_log = logs.get("flags")


def cleaned(environment: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of the environment without stray whitespace around the values of etcd's variables."""
    result = dict(environment)
    if not any("ETCD_" in name for name in result):
        return result
    for flag in FLAGS:
        about = {"variable-name": flag.variable}
        if _BYTE_ORDER_MARK + flag.variable in environment:
            # etcd ignores it too. Using it now could point an existing member at an empty data directory.
            _log.warn(
                "ignored an environment variable whose name begins with a byte order mark; "
                "save the environment file as UTF-8 without one",
                about,
            )
        given = environment.get(flag.variable, "")
        if given == given.strip():
            continue
        used = result[flag.variable] = _trimmed(flag.name, given)
        if used == used.strip():
            _log.warn("removed blanks or a line ending around the value of an environment variable", about)
        else:
            _log.warn(
                "kept blanks or a line ending around the value of an environment variable, "
                "because they may be part of it",
                about,
            )
    return result


def _trimmed(flag_name: str, value: str) -> str:
    from pyetcd.store.storage.files import OsFiles

    try:
        # The default data directory is named after the member.
        is_kept = OsFiles().exists(f"{value}.etcd" if flag_name == "name" else value)
    except OSError:  # most values are no paths, but data may be behind these
        is_kept = flag_name in ("data-dir", "wal-dir")
    if is_kept:
        return value
    return value.rstrip("\r") if flag_name in _MATCHED_EXACTLY else value.strip()
