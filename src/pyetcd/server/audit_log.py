"""Opens the audit log at `--audit-log-path`, with its rotation settings."""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from typing import TYPE_CHECKING

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.config.server_config import AuditConfig

if TYPE_CHECKING:
    from pyetcd.server.api.telemetry.audit_writer import AuditWriter

# A stream is never rotated: that would rename the link in /dev.
_STREAMS = {
    **dict.fromkeys(("stdout", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"), 1),
    **dict.fromkeys(("stderr", "/dev/stderr", "/dev/fd/2", "/proc/self/fd/2"), 2),
}


class CannotAudit(Exception):
    """The audit log cannot be opened."""


def open_audit(
    config: AuditConfig, executor: Executor, loop: asyncio.AbstractEventLoop
) -> AuditWriter | None:
    """Return the writer, or None if auditing is off. Raise CannotAudit."""
    if not config.path:
        return None
    from pyetcd.base.logs.files import File
    from pyetcd.config.rotation_config import rotation_of
    from pyetcd.server.api.telemetry.audit_writer import AuditStream, AuditWriter

    if config.path in _STREAMS:
        return AuditWriter(AuditStream(_STREAMS[config.path], _now), executor, loop, _now)
    try:
        # No folder is made, because an audit log must not miss its volume unnoticed.
        file = File(config.path, rotation_of(config.rotation_json))
    except OSError as error:
        why = os_error(error)
        raise CannotAudit(f"cannot open the audit log {config.path}: {why}") from None
    return AuditWriter(file, executor, loop, _now)


def _now() -> str:
    return logs.ago(0.0)
