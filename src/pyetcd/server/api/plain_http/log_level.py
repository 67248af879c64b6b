"""Changes a running member's log level until it exits: `PUT /config/local/log` with `{"Level":"DEBUG"}`.

etcd had this endpoint until 3.4 and removed it with the v2 API. Requests and responses follow that version.
Level names are those of `--log-level`, case-insensitive.
"""

from __future__ import annotations

import json
from typing import Final

from pyetcd.base import logs
from pyetcd.server.port.http_reply import TEXT, Reply

PATH: Final = "/config/local/log"
NOT_ALLOWED: Final = Reply(405, (("Allow", "PUT"), *TEXT), b"Method Not Allowed\n")
_JSON: Final = (("Content-Type", "application/json"),)

_log = logs.get("etcdhttp")


def change(method: str, body: bytes, who: logs.Fields | None = None) -> Reply:
    """Set the level that the body names, and log that with the fields `who`.

    Return 204, or 400 for a bad body, or 405 for another method.
    """
    if method != "PUT":
        return NOT_ALLOWED
    try:
        asked = json.loads(body)
    except ValueError, RecursionError:  # invalid JSON or UTF-8
        return _refused("Invalid json body")
    if not isinstance(asked, dict):
        return _refused("Invalid json body")
    name = next((value for key, value in asked.items() if key.lower() == "level"), "")
    if not isinstance(name, str):
        return _refused("Invalid json body")
    level = logs.level_named(name)
    if level is None:
        return _refused(f"Invalid log level {name}")
    logs.set_level("warn")  # neither the old level nor the new one may hide the change
    _log.warn("a request changed the log level", {"new-level": level, **(who or {})})
    logs.set_level(level)
    return Reply(204, (), b"")


def _refused(message: str) -> Reply:
    body = json.dumps({"message": message}, separators=(",", ":")).encode()
    return Reply(400, _JSON, body)
