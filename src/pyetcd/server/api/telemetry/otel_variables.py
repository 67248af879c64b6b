"""Translates the `OTEL_*` variables from OpenTelemetry's specification to what its Python library expects.

The library raises an error for several values that the specification allows, and for invalid ones, which
should be ignored. It also takes the exporter's timeout for seconds instead of milliseconds.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from threading import Lock
from typing import Final

from pyetcd.base import logs

_QUEUE: Final = "OTEL_BSP_MAX_QUEUE_SIZE"
_BATCH: Final = "OTEL_BSP_MAX_EXPORT_BATCH_SIZE"
_QUEUE_DEFAULT: Final = 2048
_BATCH_DEFAULT: Final = 512
_NUMBER: Final = re.compile(r"\+?[0-9]{1,12}")

_log = logs.get("embed")
_changing = Lock()  # embedded members may start at the same time


@contextmanager
def translated_environment() -> Iterator[None]:
    """Change the process's variables for a while. The library parses some even if it gets an argument."""
    with _changing:
        given = {name: value for name, value in os.environ.items() if name.startswith("OTEL_")}
        wanted = translated(given)
        _change(given, wanted)
        try:
            yield
        finally:
            _change(wanted, given)


def translated(given: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the library should see, and log those that are invalid."""
    found = {name: value.strip() for name, value in given.items() if value.strip()}
    for name, value in list(found.items()):
        if not _is_valid(name, value):
            _log.warn("ignored an invalid tracing variable", {"variable-name": name, "variable-value": value})
            del found[name]
        elif name.startswith("OTEL_BSP_") and not int(value):
            found[name] = "1"
    if _pop_exporter_setting(found, "COMPRESSION").lower() == "gzip":
        found["OTEL_EXPORTER_OTLP_COMPRESSION"] = "gzip"
    # 0 asks for no limit. It gets the default, because a stalled collector must not prevent a stop.
    if milliseconds := int(_pop_exporter_setting(found, "TIMEOUT") or 0):
        found["OTEL_EXPORTER_OTLP_TIMEOUT"] = str(milliseconds / 1000)
    queue = int(found.get(_QUEUE, _QUEUE_DEFAULT))
    if int(found.get(_BATCH, _BATCH_DEFAULT)) > queue:
        found[_BATCH] = str(queue)
    return found


def _is_valid(name: str, value: str) -> bool:
    if name.endswith("_COMPRESSION"):
        return value.lower() in ("gzip", "none")
    if name.startswith("OTEL_BSP_") or name.endswith(("_LIMIT", "_TIMEOUT")):
        return _NUMBER.fullmatch(value) is not None
    return True


def _pop_exporter_setting(variables: dict[str, str], setting: str) -> str:
    """Remove a setting's two variables, and return its value. The one for traces wins."""
    general = variables.pop(f"OTEL_EXPORTER_OTLP_{setting}", "")
    return variables.pop(f"OTEL_EXPORTER_OTLP_TRACES_{setting}", general)


def _change(old: Mapping[str, str], new: Mapping[str, str]) -> None:
    for name in old.keys() - new.keys():
        os.environ.pop(name, None)
    os.environ.update(new.items() - old.items())
