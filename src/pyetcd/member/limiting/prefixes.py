"""Finds the limits of all prefixes of a key with one bisection, however many there are and however nested."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from pyetcd.member.limiting.meters import Meter
from pyetcd.proto.key_ranges import prefix_end


class Prefixes:
    """Cuts the key space wherever a prefix begins or ends. All keys of one piece have the same meters."""

    def __init__(self, meters: Iterable[Meter]) -> None:
        beginning: dict[bytes, list[Meter]] = {}
        for meter in meters:
            beginning.setdefault(meter.limit.subject, []).append(meter)
        self._cuts: list[bytes] = sorted({*beginning, *[prefix_end(prefix) for prefix in beginning]})
        self._meters: list[list[Meter]] = [[]]  # before the first cut, and then from each on
        for cut in self._cuts:
            lasting = [meter for meter in self._meters[-1] if cut.startswith(meter.limit.subject)]
            self._meters.append(lasting + beginning.get(cut, []))

    def covering(self, key: bytes) -> list[Meter]:
        """Return the meters of the key's prefixes, the shortest first."""
        return self._meters[bisect_right(self._cuts, key)]
