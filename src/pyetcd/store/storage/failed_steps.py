"""Logs which step of a file operation has failed, as etcd does before it passes the error on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pyetcd.base import logs
from pyetcd.base.gotext import os_error


@contextmanager
def logged(write: Callable[[str, logs.Fields], None], message: str, fields: logs.Fields) -> Iterator[None]:
    """If the block raises OSError, `write` the message with these fields and the error, and raise it."""
    try:
        yield
    except OSError as error:
        write(message, {**fields, "error": os_error(error)})
        raise
