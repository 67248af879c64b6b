"""Runs the ```console blocks of one page, in one shell, in an empty directory.

`$ ` begins a command, `> ` continues it, and every other line is expected output. In the output, `…` matches
any text within a line, and a line with only `…` matches any number of lines. Any ID, time or size matches any
other. If the output ends with `^C`, the command is stopped once it has printed the rest.

The ports 2379, 2380 and 2381 are replaced with free ones, also with 1, 2 or 3 in front (12379, 22380).
`etcd`, `etcdctl` and `etcdutl` are pyetcd's, and `go-etcd` is Go etcd. Servers log to files. After a command
that starts a server, the next command waits until that server is ready.
"""

from __future__ import annotations

import os
import re
import selectors
import shlex
import signal
import socket
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

SECONDS = 60.0
PATIENCE = {"ETCDCTL_COMMAND_TIMEOUT": "30s", "ETCDCTL_DIAL_TIMEOUT": "20s"}  # for machines that are busy
READY = re.compile(rb"ready to (serve|proxy) client requests|started gRPC proxy")
FENCE = re.compile(r"^(?P<indent> *)```(?P<language>\S*)")
PORTS = ("2379", "2380", "2381")
PORT_DIGITS = ("", "1", "2", "3")
# Below the pages' own ports and, even with a 3 in front, below those that Linux gives to other sockets.
FREE_PORTS = range(1100, 2379)
VARYING = (
    (re.compile(r"\b[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z?"), "<time>"),
    (re.compile(r"\b[0-9a-f]{13,16}\b"), "<id>"),
    (re.compile(r"\b[0-9]{15,20}\b"), "<number>"),
    (re.compile(r"\b[0-9.]+ (kB|MB|B)\b"), "<size>"),
    (re.compile(r"\b[0-9.]+(ms|µs|s)\b"), "<span>"),
    (re.compile(r"\b[0-9a-f]{7,8}\b(?=,|\s*$|\s*\|)"), "<hash>"),
)
MAKE = "#!/bin/bash\n[[ $1 == run ]] && exec etcd\n"  # as the Makefile does once all is built
SHIM = Path(__file__).with_name("shim.sh").read_text()


@dataclass(slots=True)
class Step:
    """A command, its expected output, and its line number in the page."""

    line: int
    command: str
    expected: list[str] = field(default_factory=list)

    @property
    def stopped(self) -> bool:
        return bool(self.expected) and self.expected[-1].strip() == "^C"


def blocks(text: str, language: str) -> list[tuple[int, list[str]]]:
    """Return the line number and the dedented lines of each fenced block in this language."""
    found: list[tuple[int, list[str]]] = []
    inside: str | None = None
    indent = 0
    for number, line in enumerate(text.splitlines(), 1):
        fence = FENCE.match(line)
        if fence and inside is None:
            inside, indent = fence["language"], len(fence["indent"])
            if inside == language:
                found.append((number, []))
        elif fence:
            inside = None
        elif inside == language:
            found[-1][1].append(line[indent:] if line[:indent].isspace() or not indent else line)
    return found


def steps(text: str) -> list[Step]:
    found: list[Step] = []
    for number, lines in blocks(text, "console"):
        for offset, line in enumerate(lines, 1):
            if line.startswith("$ "):
                found.append(Step(number + offset, line[2:]))
            elif line.startswith("> ") and found and not found[-1].expected:
                found[-1].command += "\n" + line[2:]
            else:
                assert found, f"line {number + offset}: output before any command"
                found[-1].expected.append(line)
    return found


def pattern_of(expected: list[str]) -> re.Pattern[str]:
    """Return a pattern for a command's whole output."""
    parts = []
    for line in expected:
        if line.strip() == "…":
            parts.append(r"(?:.*\n)*?")
        else:
            parts.append(r".*?".join(re.escape(part) for part in settled(line).split("…")) + "\n")
    return re.compile("".join(parts))


def settled(text: str) -> str:
    for pattern, name in VARYING:
        text = pattern.sub(name, text)
    return "\n".join(line.rstrip() for line in text.split("\n"))


class Shell:
    """One bash. `enter` are the words that lead to it, and each command gets `seconds` to end."""

    def __init__(self, enter: Sequence[str], seconds: float = SECONDS) -> None:
        self._bash = subprocess.Popen(
            [*enter, "bash", "--noprofile", "--norc"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self._seconds = seconds
        self._count = 0

    def run(self, step: Step) -> None:
        """Run a command. Raise AssertionError if its output differs from the page."""
        expected = step.expected[:-1] if step.stopped else step.expected
        whole = pattern_of(expected)
        if step.stopped:
            text = self._until(step.command, whole)
        else:
            text = self._ask(step.command)
        shown = settled(self._back(text))
        shown += "\n" if shown and not shown.endswith("\n") else ""
        told = [f"line {step.line}: {step.command}", "--- the page", *expected, "--- now", shown]
        assert whole.fullmatch(shown), "\n".join(told)

    def _back(self, text: str) -> str:
        """Return output as the page would show it."""
        return text

    def _ask(self, command: str) -> str:
        """Run a command to its end, and return its output."""
        self._count += 1
        mark = f"--- over {self._count} ---"
        self._send(f"{{ {command}\n}} </dev/null\necho '{mark}'\n")
        text = self._read(lambda text: text.endswith(mark + "\n"))
        return text.removesuffix(mark + "\n")

    def _until(self, command: str, whole: re.Pattern[str]) -> str:
        """Run a command until its output matches, then stop it and return the output."""
        self._send(f'{{ {command}\n}} </dev/null &\necho "--- pid $! ---"\n')
        pids: list[int] = []

        def enough(text: str) -> bool:
            told = re.search(r"--- pid ([0-9]+) ---\n", text)
            if told and not pids:
                pids.append(int(told[1]))
            rest = re.sub(r"--- pid [0-9]+ ---\n", "", text)
            return bool(pids) and whole.fullmatch(settled(self._back(rest))) is not None

        text = self._read(enough)
        self._ask(f"{{ kill $(</proc/{pids[0]}/task/{pids[0]}/children); wait {pids[0]}; }} 2>/dev/null")
        return re.sub(r"--- pid [0-9]+ ---\n", "", text)

    def _send(self, text: str) -> None:
        assert self._bash.stdin is not None
        self._bash.stdin.write(text.encode())
        self._bash.stdin.flush()

    def _read(self, enough: object) -> str:
        assert self._bash.stdout is not None
        assert callable(enough)
        deadline = time.monotonic() + self._seconds
        data = b""
        with selectors.DefaultSelector() as selector:
            selector.register(self._bash.stdout, selectors.EVENT_READ)
            while not enough(data.decode(errors="replace")):
                left = deadline - time.monotonic()
                ready = left > 0 and selector.select(left)
                chunk = os.read(self._bash.stdout.fileno(), 65536) if ready else b""
                assert chunk, f"not over after {self._seconds:g} s; printed:\n{data.decode()}"
                data += chunk
        return data.decode(errors="replace")

    def close(self) -> None:
        assert self._bash.stdin is not None
        self._bash.stdin.close()
        try:
            self._bash.wait(10)
        except subprocess.TimeoutExpired:
            self._bash.kill()
            self._bash.wait()


class Console(Shell):
    """A shell on this machine, with free ports. Closing it kills the servers that it has started."""

    def __init__(self, directory: Path, programs: Mapping[str, Path]) -> None:
        self.directory = directory / "here"
        self.directory.mkdir()
        self._logs = directory / "logs"
        self._logs.mkdir()
        self._ports = dict(zip(PORTS, free_ports(len(PORTS)), strict=True))
        path = self._shims(directory / "bin", programs)
        found = f"{path}:{os.environ['PATH']}"
        environment = {"PATH": found, "HOME": str(directory), "LC_ALL": "C.UTF-8", **PATIENCE}
        variables = [f"{name}={value}" for name, value in environment.items()]
        super().__init__(["env", "-i", "-C", str(self.directory), *variables])

    def _shims(self, directory: Path, programs: Mapping[str, Path]) -> Path:
        directory.mkdir()
        for name, program in programs.items():
            values = {
                "program": shlex.quote(str(program)),
                "client": self._ports["2379"],
                "peer": self._ports["2380"],
                "logs": shlex.quote(str(self._logs)),
                "kind": name.removeprefix("go-"),
            }
            text = SHIM
            for key, value in values.items():
                text = text.replace(f"{{{key}}}", value)
            (directory / name).write_text(text)
            (directory / name).chmod(0o755)
        (directory / "make").write_text(MAKE)
        (directory / "make").chmod(0o755)
        return directory

    def run(self, step: Step) -> None:
        """Run a command with this shell's ports, and wait until the servers that it has started are ready."""
        try:
            super().run(replace(step, command=self._moved(step.command)))
        except AssertionError as error:
            error.add_note(self.logs())
            raise
        for pid in self._ask("jobs -p").split():
            self._wait_ready(int(pid))

    def logs(self) -> str:
        """Return the last log lines of each server."""
        texts = (path.read_text(errors="replace").splitlines()[-6:] for path in sorted(self._logs.iterdir()))
        return "\n".join("\n".join(lines) for lines in texts)

    def _wait_ready(self, pid: int) -> None:
        """Wait until the process is ready, has ended, or turns out not to be a server."""
        log = self._logs / str(pid)
        deadline = time.monotonic() + SECONDS
        while not (log.exists() and READY.search(log.read_bytes())):
            if not _is_running(pid) or not _may_serve(pid):
                return
            assert time.monotonic() < deadline, f"a server is not ready after {SECONDS:g} s:\n{self.logs()}"
            time.sleep(0.02)  # files have no event to wait for

    def _moved(self, text: str) -> str:
        for port, own in self._ports.items():
            text = text.replace(port, own)
        return text

    def _back(self, text: str) -> str:
        for port, own in self._ports.items():
            text = re.sub(rf"(?<=:)([1-3]?){own}\b", rf"\g<1>{port}", text)
        return text

    def close(self) -> None:
        for pid in [int(pid.name) for pid in self._logs.iterdir()]:
            if _is_running(pid):
                os.kill(pid, signal.SIGKILL)
        super().close()


def _fields(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat from the state on, or none if the process is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return []


def _is_running(pid: int) -> bool:
    return _fields(pid)[:1] not in ([], ["Z"])


def _may_serve(pid: int) -> bool:
    """Whether the process is etcd, or a shell that may still exec it."""
    try:
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return False
    return not command or b"etcd" in command or command.startswith(b"bash")


def free_ports(count: int) -> list[str]:
    """Return four-digit ports that are also free with each of `PORT_DIGITS` in front."""
    chance = Random()
    found: list[str] = []
    while len(found) < count:
        port = str(chance.choice(FREE_PORTS))
        if port not in found and all(_is_free(int(digit + port)) for digit in PORT_DIGITS):
            found.append(port)
    return found


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
