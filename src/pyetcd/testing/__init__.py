"""Runs members for other projects' tests, each in its own process and on free ports.

    with testing.Server(tmp_path / "data") as etcd:
        etcd.client().put("key", "value")

`pytest_pyetcd` wraps this in fixtures. To run a member inside the test's own process, use `pyetcd.embed`.

`server`, `clusters` and `process` run in the test's process, and import neither the member nor protobuf.
`template` and `control` run in the member's process, and `channel` connects the two. The names below are
imported on first use, so that the member's process starts without them. Every wait has a deadline.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyetcd.launching import Setting, free_port
    from pyetcd.testing.channel import READY
    from pyetcd.testing.clusters import Cluster, cluster
    from pyetcd.testing.process import LINES_KEPT, NotReady
    from pyetcd.testing.server import START_SECONDS, STOP_SECONDS, Server
else:
    _HOMES = {
        "launching": ("Setting", "free_port"),
        "testing.channel": ("READY",),
        "testing.clusters": ("Cluster", "cluster"),
        "testing.process": ("LINES_KEPT", "NotReady"),
        "testing.server": ("START_SECONDS", "STOP_SECONDS", "Server"),
    }

    def __getattr__(name: str) -> object:
        for module, names in _HOMES.items():
            if name in names:
                return getattr(import_module(f"pyetcd.{module}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__all__ = [
    "LINES_KEPT",
    "READY",
    "START_SECONDS",
    "STOP_SECONDS",
    "Cluster",
    "NotReady",
    "Server",
    "Setting",
    "cluster",
    "free_port",
]
