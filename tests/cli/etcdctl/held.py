"""Starts, reads and stops the commands of etcdctl that run until a signal arrives."""

import signal
import subprocess
from dataclasses import replace

from tests.cli.etcdctl.ctl_runner import Etcdctl


class Held:
    """Programs that run until they are told to stop; what is left at the end is killed."""

    def __init__(self, ctl: Etcdctl) -> None:
        self.ctl = ctl
        self._open: list[subprocess.Popen[bytes]] = []

    def open(self, *args: str, is_hasty: bool = False) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            replace(self.ctl, is_hasty=is_hasty).command(*args),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            env=self.ctl.variables(),
        )
        self._open.append(process)
        return process

    def close(self) -> None:
        for process in self._open:
            process.kill()
            process.communicate()


def lines_of(process: subprocess.Popen[bytes], count: int) -> list[bytes]:
    assert process.stdout is not None
    return [process.stdout.readline().rstrip(b"\n") for _ in range(count)]


def end(process: subprocess.Popen[bytes]) -> tuple[int, bytes]:
    process.send_signal(signal.SIGTERM)
    _, err = process.communicate(timeout=60)
    return process.returncode, b"".join(line for line in err.splitlines(True) if line[:1] != b"{")
