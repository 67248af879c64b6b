"""Tells which paths a command must not replace by a new file."""

from __future__ import annotations

import os
import re

_DESCRIPTOR = r"/dev/(stdout|stderr)|/(dev|proc/\w+)/fd/\d+"


def is_stream(path: str) -> bool:
    """Return whether a path is a pipe, a device, or a descriptor, which may be redirected to a file."""
    is_special = os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path))
    return is_special or bool(re.fullmatch(_DESCRIPTOR, path))
