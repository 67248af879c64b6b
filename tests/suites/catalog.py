"""The suites of other projects, and where their builds lie."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pyetcd" / "suites"


@dataclass(frozen=True, slots=True)
class Suite:
    """Some packages of a published Go module. `go/NAME` has its version and the hashes."""

    name: str
    module: str
    packages: tuple[str, ...]
    tags: str = ""

    @property
    def folder(self) -> Path:
        return CACHE / self.name

    @property
    def source(self) -> Path:
        """The copy of the module that has our changes."""
        return self.folder / "source"

    def program(self, package: str) -> Path:
        return self.folder / "bin" / f"{Path(package).name}.test"


@dataclass(frozen=True, slots=True)
class Case:
    """What one process runs: a test function with its subtests, or one scenario of `robustness`."""

    suite: Suite
    package: str
    test: str

    def __str__(self) -> str:
        return f"{Path(self.package).name}/{self.test}"


ETCD = Suite("etcd", "go.etcd.io/etcd/tests/v3", ("common", "robustness", "e2e"), tags="e2e")
# Of the other packages below etcd3 and cacher, only testserver starts a server, to test how it embeds etcd.
KUBERNETES = Suite(
    "kubernetes",
    "k8s.io/apiserver",
    ("pkg/storage/etcd3", "pkg/storage/cacher", "pkg/storage/cacher/delegator"),
)
SUITES = {suite.name: suite for suite in (ETCD, KUBERNETES)}

# These cases demand a rate of requests or a short delay, so no other case runs beside them.
ALONE = re.compile(r"robustness/|e2e/Test(WatchDelay|DeleteEventDrop)|etcd3/TestCompact|cacher/TestWatch$")
