"""Fails a test that lacks a program or a right, so that a green run has left nothing out unasked."""

from __future__ import annotations

import os
import shutil
from typing import NoReturn

import pytest


def is_waived(name: str) -> bool:
    return name in os.environ.get("WAIVE", "").replace(",", " ").split()


def missing(name: str, advice: str) -> NoReturn:
    """Fail the calling test with the advice, or skip it if the variable WAIVE lists `name`."""
    if is_waived(name):
        pytest.skip(f"{name} is waived: {advice}")
    pytest.fail(f"{advice}\nTo run without these tests, add {name} to WAIVE.", pytrace=False)


def need_program(name: str, debian_package: str) -> None:
    if shutil.which(name) is None:
        missing(name, f"{name} is missing: install Debian's package {debian_package}")
