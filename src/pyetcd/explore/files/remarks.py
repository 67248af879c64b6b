"""Sums up what an import or an export has to say about its keys, in one warning for each cause."""

from __future__ import annotations

from collections import Counter

from pyetcd.explore.values import key_text

# These end a warning. The UI shows them too, so it is left to etcdctl to name its flag.
KEEP_ADVICE = "you can include leased keys, which then never expire"
STRIP_ADVICE = "you can strip the prefix"


class Remarks:
    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._first: dict[str, bytes] = {}

    def add(self, remark: str, key: bytes) -> None:
        """Note that a remark applies to a key. In its text, `{}` stands for all such keys."""
        self._counts[remark] += 1
        self._first.setdefault(remark, key)

    def warnings(self) -> list[str]:
        return [
            remark.format(key_text(self._first[remark]) + (f" and {count - 1} more" if count > 1 else ""))
            for remark, count in self._counts.items()
        ]
