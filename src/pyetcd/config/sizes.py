"""Parses the sizes in the settings that etcd lacks. etcd's own flags take only whole bytes.

`GB` is a power of 1000, and `GiB` and `Gi` are powers of 1024, in any case. A single letter counts only as
Kubernetes writes it (`k`, `M`, `G`, `T`: powers of 1000). So `30m` is refused, which may mean minutes.
"""

from __future__ import annotations

import re
from typing import Final

from pyetcd.base.gotext import INT64_MAX, GoValueError

_SIZE: Final = re.compile(r"([0-9]{1,19})(?:\.([0-9]{1,19}))?\s*(%|[A-Za-z]*)")
_LETTERS: Final = {"k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
_DECIMAL: Final = {"kb": 10**3, "mb": 10**6, "gb": 10**9, "tb": 10**12}
_BINARY: Final = {"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40}
_UNITS: Final = {"": 1, "b": 1, **_DECIMAL, **_BINARY, **{f"{unit}b": size for unit, size in _BINARY.items()}}


def parse_size(text: str, *, whole_bytes: int | None = None) -> int:
    """Return the bytes, rounded down. With `whole_bytes`, `25%` is a share of that. Raise GoValueError."""
    refusal = GoValueError("not a size, such as 500MB, 256Mi or 2GiB")
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        raise refusal
    integer, decimals, unit = match.groups("")
    digits, scale = int(integer + decimals), int("1" + "0" * len(decimals))
    if unit == "%" and whole_bytes is not None:
        unit_bytes, scale = whole_bytes, 100 * scale
    else:
        unit_bytes = _LETTERS.get(unit) or _UNITS.get(unit.lower(), 0)
    # `0.5` lacks its unit, and the dot of `1.000` may group digits.
    is_part_of_a_byte = unit_bytes == 1 and decimals not in ("", "0")
    size = digits * unit_bytes // scale
    if not unit_bytes or is_part_of_a_byte or size > INT64_MAX:
        raise refusal
    return size
