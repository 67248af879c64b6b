"""Builds the benchmark's Go programs: real etcd, and the load generator that drives both servers.

They are built on demand from `bench/go`, whose go.mod pins etcd 3.7.5. Go downloads any missing modules.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

from tests.go_programs import GO_OF_ETCD

ETCD = "3.7.5"  # what bench/go/go.mod pins
REPOSITORY = Path(__file__).parents[1]
GO_MODULE = REPOSITORY / "bench" / "go"
BUILT = REPOSITORY / "build" / "bench"


class NotBuilt(Exception):
    """The programs cannot be built; the message says in a sentence what to do."""


@dataclass(frozen=True, slots=True)
class Programs:
    """`goetcd` runs a member alone, `etcd` is the executable with all its flags, for clusters.

    `pyetcd` is the folder with our executables.
    """

    goetcd: Path
    etcd: Path
    load: Path
    go_version: str
    pyetcd: Path = REPOSITORY / ".venv" / "bin"


def build(tools: Sequence[str] = ()) -> Programs:
    """Build the programs, and Go's `tools` such as etcdctl. That is quick the next time. Raises NotBuilt."""
    if shutil.which("go") is None:
        raise NotBuilt(
            "The benchmark needs Go 1.27 or later to build real etcd and the load that drives both servers: "
            "please install it from https://go.dev/dl/ and put `go` on the PATH."
        )
    version = subprocess.check_output([*GO_OF_ETCD, "version"], text=True).split()[2]
    BUILT.mkdir(parents=True, exist_ok=True)
    modules = {GO_MODULE: "./cmd/..."}
    for tool in tools:
        modules[REPOSITORY / "tests" / "cli" / tool / "go"] = f"go.etcd.io/etcd/{tool}/v3"
    for module, packages in modules.items():
        command = [*GO_OF_ETCD, "build", "-o", f"{BUILT}/", packages]
        built = subprocess.run(command, cwd=module, capture_output=True, text=True)
        if built.returncode != 0:
            last = built.stderr.strip().splitlines()[-1:] or ["no message"]
            place = module.relative_to(REPOSITORY)
            raise NotBuilt(f"{version} could not build the programs in {place}: {last[0]}")
    return Programs(BUILT / "goetcd", BUILT / "etcd", BUILT / "load", version)


def pyetcd_version(clone: Path = REPOSITORY) -> str:
    """Return the package's version and, in a clone, the commit and whether the measured code differs."""

    def git(*arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=clone, capture_output=True, text=True).stdout.strip()

    version, commit = metadata.version("pyetcd"), git("rev-parse", "--short", "HEAD")
    if not commit:
        return version
    if git("status", "--porcelain", "--", "src", "native", "bench", ":!bench/results"):
        return f"{version} ({commit}, with uncommitted changes)"
    return f"{version} ({commit})"
