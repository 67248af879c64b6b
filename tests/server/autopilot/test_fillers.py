"""Which prefix the autopilot blames for a full database."""

from __future__ import annotations

import pytest

from pyetcd.server.autopilot.decisions import Sample, filler


@pytest.mark.parametrize(
    ("percents", "blamed"),
    [
        ({b"/old/": 50, b"/junk/": 35}, b"/junk/"),
        ({b"/app/junk/": 80, b"/app/small/": 3}, b"/app/junk/"),
        ({b"/app/old/": 80, b"/app/small/": 8}, None),
        ({b"/junk/1/": 20, b"/junk/2/": 20, b"/junk/3/": 20}, b"/junk/"),
        ({b"/among-history/": 30}, None),
    ],
)
def test_only_a_prefix_that_is_large_and_has_grown_lately_is_blamed(
    percents: dict[bytes, int], blamed: bytes | None
) -> None:
    """`percents` are of the bytes in use, in the order of writing."""
    prefixes = [prefix for prefix, percent in percents.items() for _ in range(percent)]
    samples = [Sample(b"%b%03d" % (prefix, at), 1000, at) for at, prefix in enumerate(prefixes)]
    assert filler(samples, 100_000) == blamed
