"""Normalizes PEM files as editors save them, for code that parses keys with a Python library."""

from __future__ import annotations

from pyetcd import _native


def plain_pem(file: bytes) -> bytes:
    """Return the file as UTF-8, without a byte order mark or whitespace around its lines."""
    return _native.plain_pem(file)
