"""Parses `--log-rotation-config-json`, and accepts what etcd does, but no negative number.

Keys are case-insensitive, and null means unset. JSON that sets nothing crashes etcd; here it means defaults.
"""

from __future__ import annotations

import json
from typing import Any, Final

from pyetcd.base.logs.files import Rotation
from pyetcd.config.checks import ConfigError

_TYPES: Final = {
    "filename": str,
    "maxsize": int,
    "maxage": int,
    "maxbackups": int,
    "localtime": bool,
    "compress": bool,
}
_FORMS: Final = {str: "a string", int: "a whole number of 64 bits", bool: "true or false"}
_MAX_MEGABYTES: Final = 100


def rotation_of(text: str) -> Rotation:
    """Parse the settings. Raises ConfigError."""
    try:
        document = json.loads(text)
    except ValueError as error:
        raise ConfigError(f"improperly formatted log rotation config: {error}") from None
    if not isinstance(document, dict | None):
        raise ConfigError("invalid log rotation config: it must be a JSON object")
    given: dict[str, Any] = {}
    for key, value in (document or {}).items():
        if (wanted := _TYPES.get(key.lower())) and value is not None:
            if type(value) is not wanted or (isinstance(value, int) and not -(2**63) <= value < 2**63):
                raise ConfigError(f"invalid log rotation config: {key} must be {_FORMS[wanted]}")
            if isinstance(value, int) and value < 0:
                raise ConfigError(f"invalid log rotation config: {key} must not be negative")
            given[key.lower()] = value
    return Rotation(
        max_megabytes=given.get("maxsize") or _MAX_MEGABYTES,
        max_age_days=given.get("maxage", 0),
        max_backups=given.get("maxbackups", 0),
        local_time=given.get("localtime", False),
        compress=given.get("compress", False),
    )
