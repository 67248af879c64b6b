"""Runs members for other projects' tests, each in its own process and on free ports. Start at `server`.

    with testing.Server(tmp_path / "data") as etcd:
        etcd.client().put("key", "value")

`pytest_pyetcd` wraps this in fixtures. To run a member inside the test's own process, use `pyetcd.embed`.

`template` and `control` run in the member's process, and `channel` connects that to the test's. The other
modules run in the test's process, and import neither the member nor protobuf. Every wait has a deadline.
"""

from pyetcd.server.launching import Setting
from pyetcd.testing.clusters import Cluster, cluster
from pyetcd.testing.process import NotReady
from pyetcd.testing.server import Server

__all__ = ["Cluster", "NotReady", "Server", "Setting", "cluster"]
