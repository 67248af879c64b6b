"""Cuts the CPU time that `etcd` needs to start.

Each measure changes the whole process. So only the executable takes them, and an embedded member does not.
"""

from __future__ import annotations

import gc
import os
import sys

from pyetcd.cli import start_cache

CACHE = f"{os.path.dirname(__file__)}/__pycache__/start.{sys.implementation.cache_tag}.cache"
MEMBER = ("cli.etcd", "cli.etcd.data_dir", "cli.etcd.default_host", "cli.etcd.run", "loop")
PURE_PROTOBUF = "google.protobuf.internal.python_message"


def prepare() -> None:
    gc.set_threshold(100_000)  # `host` resets it once the member is loaded
    if start_cache.use(CACHE):  # its writer has shown that these versions of the libraries need no `ssl`
        _import_loops_without_ssl()
    _postpone(PURE_PROTOBUF)


def write_cache(path: str = CACHE) -> None:
    """Write the cache for this installation. `make setup`, `make run` and the tarball's build call this."""

    def load() -> None:
        _import_loops_without_ssl()
        _postpone(PURE_PROTOBUF)
        for name in MEMBER:
            __import__(f"pyetcd.{name}")

    start_cache.write(path, load)


def _import_loops_without_ssl() -> None:
    """Import asyncio and uvloop without their TLS, because the wire has its own. Others may import `ssl`."""

    class Absent:
        def __getattr__(self, name: str) -> int:
            return 0

    modules: dict[str, object] = sys.modules  # type: ignore[assignment]
    if "ssl" in modules:
        return
    modules["ssl"] = None  # asyncio supports a Python that lacks it
    __import__("asyncio")
    modules["ssl"] = Absent()  # uvloop only copies some of its names
    __import__("uvloop")
    del modules["ssl"]


def _postpone(name: str) -> None:
    """Import a module only when one of its attributes is used. Protobuf imports its implementation in
    Python, and a dozen modules with it, even where it uses the native one."""

    class Postponed:
        def __getattr__(self, attribute: str) -> object:
            __import__(name)
            return getattr(sys.modules[name], attribute)

    package, _, module = name.rpartition(".")
    __import__(package)
    vars(sys.modules[package]).setdefault(module, Postponed())
