"""Joins paths and words system errors as Go does, and opens databases that may be locked."""

from __future__ import annotations

import time
from collections.abc import Callable
from os.path import normpath
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl.mangled import ADVICE
from pyetcd.cli.etcdutl.progress import reading
from pyetcd.cli.exits import ERROR, PANIC, Exit
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Database, DatabaseError, DatabaseLocked, NotADatabase
from pyetcd.store.storage.files import Files

LOCK_RETRY_SECONDS: Final = 0.05

_log = logs.get("etcdutl")


def join(*parts: str) -> str:
    """Join like Go's `filepath.Join`: skip empty parts and normalise the result."""
    joined = normpath("/".join(part for part in parts if part))
    return joined[1:] if joined.startswith("//") else joined


def database_in(data_dir: str) -> str:
    return join(data_dir, "member", "snap", "db")


def said(action: str, path: str, error: OSError) -> str:
    """Format an error as Go does: `open x: no such file or directory`."""
    return f"{action} {path}: {os_error(error)}"


def check_is_there(files: Files, path: str) -> str | None:
    """Return the error message if `stat` fails on the file, otherwise None."""
    try:
        files.file_size(path)
    except OSError as error:
        return said("stat", path, error)
    return None


def verified(files: Files, path: str, *, read_only: bool = False) -> Database:
    """Call `Database.open`, and show its progress."""
    with reading("verifying the pages") as advance:
        return Database.open(files, path, read_only=read_only, advance=advance)


def open_to_read(files: Files, path: str, call: Invocation) -> Database:
    """Open the database read-only. Raise Exit if it is invalid or stays locked too long."""
    try:
        return patiently(lambda: verified(files, path, read_only=True), call.number("timeout"))
    except (DatabaseLocked, OSError) as error:
        raise Exit(ERROR, reason(error)) from None
    except DatabaseError as error:
        raise Exit(ERROR, reason(error) + ADVICE) from None


def open_to_write(files: Files, path: str, call: Invocation) -> Backend:
    """Open and lock the database. Log and raise Exit if it is invalid or stays locked too long."""
    try:
        return patiently(lambda: Backend(verified(files, path), None), call.number("timeout"))
    except (DatabaseError, OSError) as error:
        _log.fatal("failed to open database", {"path": path, "error": reason(error)})
        raise Exit(PANIC) from None


def reason(error: DatabaseError | OSError) -> str:
    """Return the error's message, in bbolt's wording if it has one."""
    if isinstance(error, DatabaseLocked):
        return "timeout"
    if isinstance(error, NotADatabase):
        return f"invalid database: {error}"
    if isinstance(error, OSError) and error.filename:
        return said("open", str(error.filename), error)
    return str(error)


def patiently[T](open_it: Callable[[], T], timeout_ns: int) -> T:
    """Retry while the database is locked. Raise DatabaseLocked after `timeout_ns`; 0 waits forever."""
    end = time.monotonic_ns() + timeout_ns
    while True:
        try:
            return open_it()
        except DatabaseLocked:
            if timeout_ns and time.monotonic_ns() >= end:
                raise
        time.sleep(LOCK_RETRY_SECONDS)
