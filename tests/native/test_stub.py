"""Compiled modules copy the constants of `_native.pyi`, so these must be the crate's."""

import re
from pathlib import Path

from pyetcd import _native


def test_the_stub_has_the_numbers_of_the_crate() -> None:
    stub = Path(_native.__file__).with_name("_native.pyi").read_text()
    stated = {name: int(number) for name, number in re.findall(r"^(\w+): Final = (\d+)", stub, re.MULTILINE)}
    assert stated == {name: value for name, value in vars(_native).items() if isinstance(value, int)}
