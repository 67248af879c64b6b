"""A real panic of the crate, which is no `Exception`."""

from pathlib import Path
from typing import Any

from pyetcd._native import Map


def panic(*_: object, **__: object) -> Any:
    """Make the crate divide by zero."""
    with Path(__file__).open() as file:
        Map(file.fileno(), 1).has(0, 1, 0, bytearray(1))
