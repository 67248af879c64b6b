"""The client's logger. `logging` is imported on first use, because it takes as long as the whole client."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from logging import Logger


def logger() -> Logger:
    import logging

    return logging.getLogger("pyetcd.client")
