"""Measures how long the test fixtures take until they are ready: `python -m bench.fixtures`."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from tempfile import TemporaryDirectory

from pyetcd.testing import Server, cluster

ROUNDS = 20


def ready_ms(fixture: Callable[[str], AbstractContextManager[object]]) -> float:
    with TemporaryDirectory() as directory:
        began = time.monotonic()
        with fixture(directory):
            return (time.monotonic() - began) * 1000


if __name__ == "__main__":
    print(f"the first member, with the imports: {ready_ms(Server):.0f} ms")
    for title, fixture in (("one member", Server), ("three members", cluster)):
        times = [ready_ms(fixture) for _ in range(ROUNDS)]
        print(f"{title}: median {statistics.median(times):.0f} ms, slowest {max(times):.0f} ms")
