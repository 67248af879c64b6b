"""Runs programs as if on a machine of their own, so that they change nothing on the host.

An enclosure has its own processes, mounts, cgroups and network, which has only a loopback and no route. It
sees the host's files, but its writes to /etc, /opt, /usr/libexec and PRIVATE_FOLDERS go to its own folder.
"""

from __future__ import annotations

import os
import subprocess
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from tests.nodes import cgroups

ROOT = Path(__file__).resolve().parents[2]
INIT = Path(__file__).with_name("enclosure_init.sh")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PRIVATE_FOLDERS = ("/var/cache", "/var/lib", "/var/log", "/var/tmp")
SECONDS = 600


class Enclosure:
    """A machine named after its folder. It can be stopped and started again, and keeps its files."""

    def __init__(
        self,
        folder: Path,
        *,
        user_namespace: bool = False,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self.folder = folder
        self.variables: dict[str, str] = {"PATH": PATH, "HOME": str(folder), **(variables or {})}
        self.pid = 0  # of its process 1, as the host counts
        self._user_namespace = user_namespace
        self._cgroups: list[Path] = []
        self._process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        try:
            self._start()
        except BaseException:
            self.stop()
            raise

    def _start(self) -> None:
        command = ["unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "--mount-proc", "--kill-child"]
        if self._user_namespace:
            command.append("--user")
        # Process 1 pauses until it has its cgroups and its users.
        command += ["sh", "-ec", 'echo paused; read line; exec unshare --cgroup bash "$@"', "init"]
        command += [str(INIT), str(self.folder), *PRIVATE_FOLDERS]
        self._process = process = subprocess.Popen(
            command, env=self.variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout is not None
        assert process.stdout.readline() == "paused\n", "could not create the namespaces"
        self.pid = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        self._cgroups = cgroups.create(f"pyetcd-test-{uuid.uuid4().hex[:8]}")
        for group in self._cgroups:
            (group / "cgroup.procs").write_text(str(self.pid))
        if self._user_namespace:
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{self.pid}/{name}").write_text("0 0 65536")
        print(file=process.stdin, flush=True)
        assert process.stdout.readline() == "ready\n", "could not mount the enclosure's file systems"

    def stop(self) -> None:
        """Kill all its processes at once, as a power cut does."""
        if self._process is not None:
            self._process.communicate(timeout=SECONDS)
            self._process = None
        cgroups.remove(self._cgroups)

    def command(self, *words: str | Path) -> list[str]:
        """Return the host's command that runs `words` inside, in the project's root."""
        assert self._process is not None, f"{self.folder.name} is not running"
        join = cgroups.join_command(cgroups.of_process(self.pid))
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return [*join, *_enter_command(self.pid), "env", "-i", "-C", str(ROOT), *variables, *map(str, words)]

    def attempt(self, *words: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command that may fail."""
        command = self.command(*words)
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=SECONDS)

    def run(self, *words: str | Path, stdin: str = "") -> str:
        """Run a command that must succeed, and return its output."""
        done = self.attempt(*words, stdin=stdin)
        assert done.returncode == 0, f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def sh(self, script: str) -> str:
        return self.run("bash", "-eo", "pipefail", "-c", script)

    def write(self, path: str, text: str) -> None:
        self.run("install", "-D", "--mode=644", "/dev/stdin", path, stdin=text)

    def spawn(self, *words: str | Path, log: str) -> Path:
        """Start a command that ends with the enclosure at the latest, and return the file with its output."""
        path = self.folder / "var/log" / log
        with path.open("a") as file:
            command = self.command("setsid", "--fork", *words)
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, check=True)
        return path


def _enter_command(pid: int) -> list[str]:
    """Name the enclosure's own namespaces. From within a user namespace, `--all` fails on the host's."""
    user = [] if os.path.samefile(f"/proc/{pid}/ns/user", "/proc/self/ns/user") else ["--user"]
    return ["nsenter", f"--target={pid}", *user, "--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup"]
