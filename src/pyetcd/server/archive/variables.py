"""Reads the clouds' environment variables, and controls which of them obstore sees.

The library reads the environment itself when a store is opened, and has no setting that prevents it.
"""

from __future__ import annotations

import os
import stat
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Final

from pyetcd.server.archive.errors import ArchiveError

_LOCK: Final = threading.Lock()
# The library reads these files only when a store is opened, unlike the files of tokens.
_FILES: Final = (
    *("GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH"),
    *("AWS_CA_BUNDLE", "SSL_CERT_FILE"),
)


def variable(*names: str) -> str:
    """Return the first of these variables that is not empty, without the white space around it.

    A value from a file often ends with a line break, on which the library panics.
    """
    for name in names:
        value = os.environ.get(name, "").strip()
        if not value.isprintable():
            raise ArchiveError(f"{name} contains a line break or another control character")
        if value:
            return value
    return ""


def set_variables(*names: str) -> list[str]:
    """Return those of the names whose variables are not empty."""
    return [name for name in names if os.environ.get(name, "").strip()]


def file_versions() -> dict[str, tuple[int, ...]]:
    """Return numbers for each file of keys or authorities, which change when it is replaced or rewritten."""
    with _LOCK:  # another thread may have hidden a variable
        paths = {name: os.environ.get(name, "").strip() for name in _FILES}
    versions: dict[str, tuple[int, ...]] = {}
    for name, path in paths.items():
        with suppress(OSError):
            found = os.stat(path)
            if stat.S_ISREG(found.st_mode):  # a pipe can be read only once
                versions[name] = found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns
    return versions


def trimmed_variables(prefix: str) -> dict[str, str | None]:
    """Return the changes that strip the variables with a prefix, and hide the empty ones.

    The library would take them as they are.
    """
    return {
        name: text.strip() or None
        for name, text in os.environ.items()
        if name.startswith(prefix) and (not text or text != text.strip())
    }


@contextmanager
def changed_variables(changes: Mapping[str, str | None]) -> Iterator[None]:
    """Set variables within the block, or hide those given as None.

    They return afterwards, because a program that embeds a member may rely on one, such as `AWS_PAGER`.
    """
    with _LOCK:
        before = {name: os.environ.get(name) for name in changes}
        _assign(changes)
        try:
            yield
        finally:
            _assign(before)


def _assign(values: Mapping[str, str | None]) -> None:
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
