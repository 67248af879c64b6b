"""Runs one case in its own namespaces. Its network has only a loopback, and its processes end with it."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests import go_programs
from tests.suites.building import LAST_RELEASE, SAMPLE
from tests.suites.catalog import ETCD, Case
from tests.suites.changes import OWN_ADDRESS
from tests.suites.known import KNOWN

PROGRAMS = ("etcd", "etcdctl", "etcdutl")
CASE_SECONDS_MAX = 1800  # then Go prints all stacks, and ends the test
KNOWN_HANG_SECONDS = 60
UNSHARE = ("unshare", "--net", "--pid", "--kill-child", "--mount-proc")
SET_UP = f"""
ip link set lo up
ip address add {OWN_ADDRESS}/24 dev lo
echo nameserver 127.0.0.1 > "$TMPDIR/resolv.conf"
mount --bind "$TMPDIR/resolv.conf" /etc/resolv.conf
exec env --default-signal "$@"  # tests send SIGINT, which a job in the background ignores
"""


def check_machine() -> None:
    """Exit with advice if this machine cannot run the suites."""
    for program in ("go", "unshare", "ip", "curl"):
        if shutil.which(program) is None:
            raise SystemExit(f"{program} is missing: the suites need Go 1.27, util-linux, iproute2 and curl")
    if subprocess.run([*UNSHARE, "true"]).returncode:
        raise SystemExit("the suites need root, because each test gets a network namespace")


def run(case: Case, programs: Path, log: Path) -> str:
    """Run a case with the executables in `programs`. Write its output to `log`, and return it."""
    log.parent.mkdir(parents=True, exist_ok=True)
    pattern = "/".join(f"^{part}$" for part in case.test.split("/"))
    hangs = any(entry.covers(str(case), "HANG") for entry in KNOWN)
    seconds = KNOWN_HANG_SECONDS if hangs else CASE_SECONDS_MAX
    flags = ["-test.v", f"-test.timeout={seconds}s", f"-test.run={pattern}"]
    # The name is short, because the paths of Unix sockets begin with it.
    with tempfile.TemporaryDirectory(prefix="") as top, log.open("wb") as output:
        environment = {
            "PATH": f"{top}/bin:{os.environ['PATH']}",
            "TMPDIR": top,
            "EXPECT_DEBUG": "true",  # etcd's harness prints its members' logs
            "RESULTS_DIR": str(log.parent),  # where robustness keeps the history of a failure
        }
        subprocess.run(
            [*UNSHARE, "sh", "-ec", SET_UP, "sh", case.suite.program(case.package), *flags],
            cwd=_lay_out(case, programs, Path(top)),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    return log.read_text(errors="replace")


def _lay_out(case: Case, programs: Path, top: Path) -> Path:
    """Put into `top` what the case expects around it, and return its working directory."""
    (top / "bin").mkdir()
    for name in PROGRAMS:
        (top / "bin" / name).symlink_to(programs / name)
    if case.suite != ETCD:
        return case.suite.source / case.package
    (top / "bin/etcd-last-release").symlink_to(go_programs.BUILT / LAST_RELEASE)
    directory = top / "tests" / case.package  # some tests leave data in it
    directory.mkdir(parents=True)
    (top / "tests/fixtures").symlink_to(ETCD.source / "fixtures")
    (top / SAMPLE).symlink_to(ETCD.folder / SAMPLE)
    return directory
