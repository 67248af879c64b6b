"""Tells whether this build lacks the compiled modules, and what `etcd --version` and the log then say.

`pip install` from a clone or a git address, the `abi3` wheel and a first `make run` give such a build.
"""

from __future__ import annotations

from typing import Final

from pyetcd.base.metrics import histogram

SLOW: Final = "this build is slow, because its modules are not compiled"
REMEDY: Final = "in a clone, run `make setup`, or install what `make tarball` or `make wheel` builds"


def is_slow() -> bool:
    """The hot modules are compiled together, so the smallest one stands for all."""
    return not histogram.__file__.endswith(".so")
