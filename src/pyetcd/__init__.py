"""A drop-in etcd. `pyetcd.embed` runs a member in this process, and `pyetcd.testing` runs one for tests."""

from __future__ import annotations

import sys

TYPE_CHECKING = False  # `etcdctl` starts without importing `typing`
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec


class _FormerModules:
    """Finds renamed modules by their former names. Python asks it only after every other finder."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if not name.startswith("pyetcd."):
            return None
        from pyetcd.former_names import find_spec

        return find_spec(name)


sys.meta_path.append(_FormerModules())
