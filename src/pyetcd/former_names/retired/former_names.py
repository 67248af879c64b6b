"""The helpers with which modules and classes served their own former names in 0.2.0."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Final

from pyetcd.former_names.names import NAMES

MEMBER: Final[Mapping[str, str]] = {
    former.removeprefix("Member."): present
    for former, present in NAMES["pyetcd.member.member"].items()
    if former.startswith("Member.") and ":" not in present
}


def moved_attribute(owner: object, name: str, moved: Mapping[str, str]) -> object:
    """Serve `owner.__getattr__` from a table of former names."""
    if name not in moved:
        raise AttributeError(f"{type(owner).__name__!r} object has no attribute {name!r}")
    warnings.warn(f"{name} is now {moved[name]}", DeprecationWarning, stacklevel=3)
    return attrgetter(moved[name])(owner)


def renamed(module: Mapping[str, object], **now: str) -> Callable[[str], object]:
    """Return the `__getattr__` of a module, given its globals and the present name for each former one."""

    def find(name: str) -> object:
        if name not in now:
            raise AttributeError(f"module {module['__name__']!r} has no attribute {name!r}")
        warnings.warn(f"{name} is now {now[name]}", DeprecationWarning, stacklevel=2)
        return module[now[name]]

    return find
