"""Builds the Go programs that tests use: real etcd, its tools, and clients of its libraries.

They are built once, for all test processes and later sessions. The first test that needs one builds it.
That takes minutes where Go's cache is empty, so `make test-all` builds them all beforehand.
"""

from __future__ import annotations

import fcntl
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

from tests.support.missing import is_waived, missing

REPOSITORY = Path(__file__).parents[1]
BUILT = REPOSITORY / "build" / "go"
# etcd 3.7.5 is released with this Go, which `go` fetches. Later ones judge certificates differently.
GO_OF_ETCD = ["env", "GOTOOLCHAIN=go1.26.12", "go"]
EVERY_CALL = str(REPOSITORY / "tests/interop/go/everycall/main.go")
# By name: the folder of the module, and the package or file.
PROGRAMS = {
    "etcd": ("bench/go", "./cmd/etcd"),  # 3.7.5, with all its flags
    "goetcd": ("bench/go", "./cmd/goetcd"),  # the same as one member, embedded
    "etcdctl": ("tests/cli/etcdctl/go", "go.etcd.io/etcd/etcdctl/v3"),
    "etcdutl": ("tests/cli/etcdutl/go", "go.etcd.io/etcd/etcdutl/v3"),
    "bbolt": ("tests/cli/etcdutl/go", "go.etcd.io/bbolt/cmd/bbolt"),
    "buckets": ("tests/cli/etcdutl/go", "./buckets"),
    "gobolt": ("tests/interop/go", "./gobolt"),
    "gowal": ("tests/interop/go", "./gowal"),
    "goclient": ("tests/interop/go", "./goclient"),
    "crowd": ("tests/interop/go", "./crowd"),
    "h2spec": ("tests/interop/h2spec", "github.com/summerwind/h2spec/cmd/h2spec"),
    "gox509": ("tests/interop/go", "./gox509"),
    "gosort": ("tests/interop/gosort", "."),
    "gotls": ("tests/surroundings/gotls", "."),
    "etcd35": ("tests/clusters/go35", "."),
    "etcd36": ("tests/clusters/go36", "."),
    "client33": ("tests/interop/old_clients/v33", "."),
    "client350": ("tests/interop/old_clients/v350", "."),
    # One source, with the client library that each module has.
    "everycall35": ("tests/interop/old_clients/v350", EVERY_CALL),
    "everycall36": ("tests/clusters/go36", EVERY_CALL),
    "everycall37": ("tests/interop/go", EVERY_CALL),
    "etcdctl34": ("tests/interop/old_clients/v34", "go.etcd.io/etcd/etcdctl"),
}
# Only the nightly stage needs these, so they are not built beforehand.
NIGHTLY = {
    "holder": ("tests/interop/go", "./holder"),
    "bystanders": ("tests/comparison/go", "."),
    "apiserver38": ("tests/clusters/apiserver38", "."),
}


class CannotBuild(Exception):
    """Go is not installed, or its modules cannot be downloaded."""


@cache
def go_program(name: str) -> Path:
    """Return the executable, or fail the calling test if it cannot be built."""
    try:
        return build(name)
    except CannotBuild as error:
        missing("go", str(error))


def build(name: str) -> Path:
    """Build a program if it is out of date. Raises CannotBuild, or CalledProcessError on a compile error."""
    folder, package = (PROGRAMS | NIGHTLY)[name]
    source, target = REPOSITORY / folder, BUILT / name
    BUILT.mkdir(parents=True, exist_ok=True)
    with (BUILT / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # two builds at once would compile the same packages twice
        if _is_current(target, source) and (
            not package.endswith(".go") or _is_current(target, Path(package).parent)
        ):
            return target
        if shutil.which("go") is None:
            raise CannotBuild("Go 1.27 is missing, which builds real etcd: get it from https://go.dev/dl")
        go = ["go"] if name == "apiserver38" else GO_OF_ETCD
        modules = subprocess.run([*go, "list", "-deps", package], cwd=source, capture_output=True, text=True)
        if modules.returncode:
            raise CannotBuild(f"the Go modules of {name} cannot be downloaded: {modules.stderr[-400:]}")
        new = target.with_suffix(".new")  # another session may be running the old one
        # Debugging information only slows the linker.
        subprocess.run([*go, "build", "-ldflags=-w", "-o", str(new), package], cwd=source, check=True)
        new.replace(target)
    return target


def _is_current(target: Path, source: Path) -> bool:
    if not target.exists():
        return False
    sources = (file for file in source.rglob("*") if file.suffix in (".go", ".mod", ".sum"))
    return max(file.stat().st_mtime for file in sources) < target.stat().st_mtime


if __name__ == "__main__":
    if shutil.which("go") and not BUILT.exists():
        print(f"building {len(PROGRAMS)} Go programs to compare with: this takes minutes", flush=True)
    for each in sys.argv[1:] or PROGRAMS:
        try:
            build(each)
        except CannotBuild as error:
            if not is_waived("go"):
                raise SystemExit(f"{error}\nTo run without these tests, add go to WAIVE.") from None
