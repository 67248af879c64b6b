"""Provides mypyc's class decorator without a dependency. Only the compiler reads its arguments.

* `acyclic=True` hides the instances from the cycle collector. They must never be part of a cycle.
* `free_list_len=1` reuses the memory of the last freed instance. It suits objects that live one at a time.
"""

from typing import TYPE_CHECKING

__all__ = ["mypyc_attr"]

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr
else:

    def mypyc_attr(**hints: object) -> object:
        return lambda cls: cls
