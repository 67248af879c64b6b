"""The machines on which `make test-packages` installs the tarball and the Debian package."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.nodes.debian import debian_root
from tests.nodes.enclosure import PATH, SECONDS, Enclosure
from tests.nodes.prerequisites import need_nodes
from tests.support.waiting import until

VARIABLES = {
    "DEBIAN_FRONTEND": "noninteractive",
    "ETCDCTL_COMMAND_TIMEOUT": "60s",
    "ETCDCTL_DIAL_TIMEOUT": "60s",
}
NSPAWN = """systemd-nspawn --boot --register=no --keep-unit --console=passive
    --resolv-conf=off --link-journal=no"""


class Machine:
    """Runs commands in a root file system within an enclosure. `enter` are the words that lead there."""

    def __init__(self, root: Path, enclosure: Enclosure, enter: list[str]) -> None:
        self.root = root
        self.network = f"/proc/{enclosure.pid}/ns/net"
        self._enclosure = enclosure
        self._enter = enter

    def command(self, *words: str) -> list[str]:
        return self._enclosure.command(*self._enter, *words)

    def run(self, *words: str) -> str:
        return self._enclosure.run(*self._enter, *words)

    def sh(self, script: str) -> str:
        return self.run("sh", "-ec", script)

    def ip(self, arguments: str) -> None:
        """Configure its network with the host's `ip`, which can name another machine's `network`."""
        command = ["nsenter", f"--net={self.network}", "ip", *arguments.split()]
        subprocess.run(command, env={"PATH": PATH}, check=True)

    @contextmanager
    def serving(self, *words: str, stop: signal.Signals = signal.SIGTERM) -> Iterator[None]:
        """Run a member as a process 1, and end it with the signal `stop`."""
        log = self.root.with_name("member.log")
        command = self._enclosure.command("unshare", "--pid", "--fork", *self._enter, *words)
        with log.open("w") as file:
            process = subprocess.Popen(command, stderr=file)
        until(lambda: "ready to serve client" in log.read_text(), "it serves", details=log.read_text)
        try:
            yield
        finally:
            self._enclosure.sh(f"kill -{stop} $(pidof etcd)")  # the enclosure has its own processes
            status = process.wait(SECONDS)
        assert status == 0 or stop == signal.SIGKILL, log.read_text()


@contextmanager
def read_only(root: Path, *, writable: str, user: str) -> Iterator[Machine]:
    """Enter a root without /proc, in which only one folder can be written."""
    with Enclosure(root.with_name("host"), variables=VARIABLES) as host:
        host.run("mount", "--bind", root, root)
        host.run("mount", "--bind", root / writable, root / writable)
        host.run("mount", "-o", "remount,bind,ro", root)
        yield Machine(root, host, ["chroot", f"--userspec={user}", str(root)])


def debian_server(root: Path, script: str = "") -> Path:
    """Make `root` a Debian 12 with systemd, run `script` in it, and return it."""
    need_nodes({"systemd-nspawn": "systemd-container", "strace": "strace", "pgrep": "procps"})
    install = "apt-get update; apt-get install --yes systemd dbus procps adduser"
    with Enclosure(root.with_name("host"), variables=VARIABLES) as host:
        host.run("cp", "-a", debian_root(), root)
        host.run("chroot", root, "sh", "-ec", f"{install}; {script}")
    return root


@contextmanager
def booted(root: Path, *options: str) -> Iterator[Machine]:
    """Boot a root with systemd-nspawn, in the network of a new enclosure."""
    with Enclosure(root.with_name("host"), variables=VARIABLES) as host:
        host.sh("[ -e /sys/fs/cgroup/cgroup.procs ] || mount -t cgroup2 cgroup2 /sys/fs/cgroup")
        log = host.spawn(*NSPAWN.split(), *options, "--directory", root, log="nspawn.log")
        pid = until(
            lambda: host.attempt("pgrep", "--oldest", "--exact", "systemd").stdout.strip(),
            "systemd runs",
            pause_seconds=0.2,
            details=log.read_text,
        )
        enter = ["nsenter", f"--target={pid}", "--all"]
        until(
            lambda: host.attempt(*enter, "systemctl", "is-active", "multi-user.target").returncode == 0,
            "the machine has booted",
            pause_seconds=0.2,
            details=log.read_text,
        )
        yield Machine(root, host, enter)
