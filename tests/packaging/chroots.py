"""Root file systems for `make test-packages`. Each runs with its own mounts, processes and loopback."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from release import deb, project, tarball

TARBALL, PACKAGE = tarball.TARBALL, deb.PACKAGE
DEBIAN = project.ROOT / "build" / "roots" / "debian"
SECONDS = 300
ENVIRONMENT = {
    "PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "DEBIAN_FRONTEND": "noninteractive",
    "ETCDCTL_COMMAND_TIMEOUT": "60s",
    "ETCDCTL_DIAL_TIMEOUT": "60s",
}
READ_ONLY = "mount -o remount,bind,ro .; exec sleep infinity"
SYSTEMD = """
mount -t proc proc proc; mount --bind -o ro proc/sys proc/sys; mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup; mount -t tmpfs tmpfs run; mount --bind dev dev; mount --move . /
container=test exec setpriv --bounding-set=-sys_time,-sys_module,-sys_boot chroot . /lib/systemd/systemd
"""


class Machine:
    """Runs commands in a root, as `user`."""

    def __init__(self, root: Path, process_1: int) -> None:
        self.root = root
        self.root_inside = str(root)  # as the machine's own mounts name it
        self.user = "0:0"
        self._enter = ["nsenter", f"--target={process_1}", "--all"]

    def command(self, *words: str) -> list[str]:
        return [*self._enter, "chroot", f"--userspec={self.user}", self.root_inside, *words]

    def run(self, *words: str) -> str:
        return checked(*self.command(*words))

    def sh(self, script: str) -> str:
        return self.run("sh", "-ec", script)

    @contextmanager
    def serving(self, *words: str, **variables: str) -> Iterator[Callable[[int], int]]:
        """Run a member as a process 1. Yield a function that signals it and returns its exit status."""
        command = self.command(*words)
        command[len(self._enter) : len(self._enter)] = ["unshare", "--pid", "--fork"]
        log = self.root.with_name("member.log")
        with log.open("w") as file:
            process = subprocess.Popen(command, env=ENVIRONMENT | variables, stderr=file)
        until(lambda: process.poll() is not None or "ready to serve client" in log.read_text())
        assert process.poll() is None, log.read_text()

        def stop(number: int) -> int:
            os.kill(child_of(child_of(process.pid)), number)
            return process.wait(SECONDS)

        yield stop
        if process.poll() is None:
            assert stop(15) == 0, log.read_text()


def checked(*command: str | Path) -> str:
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(command, env=ENVIRONMENT, input="", capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0, f"{command[-1]}\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def until(happened: Callable[[], object]) -> None:
    deadline = time.monotonic() + SECONDS
    while not happened():
        assert time.monotonic() < deadline, "did not happen in time"
        time.sleep(0.05)


def child_of(pid: int) -> int:
    children = Path(f"/proc/{pid}/task/{pid}/children")
    until(children.read_text)
    return int(children.read_text())


def debian(root: Path) -> Path:
    """Copy a minimal Debian 12 to `root`. Debian's etcd packages lie in its /srv, not installed."""
    if not DEBIAN.exists():
        assert shutil.which("debootstrap"), "please install debootstrap"
        new = project.emptied(DEBIAN.with_suffix(".new"))
        project.run("debootstrap", "--variant=minbase", "--include=systemd,procps,adduser", "bookworm", new)
        shutil.copy("/etc/hosts", new / "etc")
        download = "apt-get clean; apt-get update; cd /srv; apt-get download etcd-server etcd-client"
        project.run("chroot", new, "sh", "-ec", download)
        new.rename(DEBIAN)
    checked("cp", "-a", DEBIAN, root)
    return root


@contextmanager
def read_only(root: Path, writable: str) -> Iterator[Machine]:
    """Enter a root without /proc, in which only one folder can be written."""
    with _running(root, f"mount --bind {writable} {writable}; {READ_ONLY}", "sleep") as machine:
        yield machine


@contextmanager
def booted(root: Path) -> Iterator[Machine]:
    """Run systemd in a cgroup below ours, without the units that set up a real machine."""
    for wanted in [*root.glob("lib/systemd/system/*.wants"), *root.glob("etc/systemd/system/*.wants")]:
        shutil.rmtree(wanted)
    hierarchy = checked("findmnt", "--first-only", "--noheadings", "--types=cgroup2", "--output=TARGET")
    ours = Path("/proc/self/cgroup").read_text().splitlines()[-1].removeprefix("0::/")
    cgroup = Path(hierarchy, ours, f"pyetcd-test-{os.getpid()}")
    with ExitStack() as undo:
        cgroup.mkdir()
        undo.callback(checked, "find", cgroup, "-type", "d", "-delete")
        join = ("sh", "-ec", 'echo $$ >"$0"; exec "$@"', str(cgroup / "cgroup.procs"))
        machine = undo.enter_context(_running(root, SYSTEMD, "systemd", *join))
        machine.root_inside = "/"
        machine.sh("until systemctl is-active multi-user.target; do sleep 0.1; done")
        yield machine


@contextmanager
def _running(root: Path, script: str, name: str, *before: str) -> Iterator[Machine]:
    """Run `script` as process 1 until it has become the program `name`. All processes end with it."""
    assert os.geteuid() == 0, "chroots need root"
    namespaces = ["--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--kill-child"]
    script = f'ip link set lo up; mount --bind "$0" "$0"; cd "$0"; {script}'
    with subprocess.Popen(
        [*before, "unshare", *namespaces, "sh", "-ec", script, root], env=ENVIRONMENT
    ) as outer:
        process_1 = child_of(outer.pid)
        try:
            until(lambda: Path(f"/proc/{process_1}/comm").read_text() == f"{name}\n")
            yield Machine(root, process_1)
        finally:
            os.kill(process_1, 9)
