"""Runs members for crash and damage tests, as the real executable or as its `main` in a forked process.

Nothing here waits without a deadline, and closing a member ends its process.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.interop.servers import Etcd, free_port

ROUNDS = int(os.environ.get("CRASH_ROUNDS", "1"))  # multiplies the number of rounds
SEED = int(os.environ.get("CRASH_SEED", "20"))
REFUSAL_SECONDS = 10.0  # "within seconds"; generous, since the machine may be busy


@dataclass(frozen=True, slots=True)
class Refusal:
    """The outcome of a failed start."""

    code: int
    lines: list[dict[str, object]]
    text: str

    @property
    def last_word(self) -> dict[str, object]:
        """The one fatal line."""
        [line] = [line for line in self.lines if line["level"] == "fatal"]
        return line

    @property
    def fatal(self) -> str:
        """The fatal line's error, or its message where it has none."""
        return str(self.last_word.get("error", self.last_word["msg"]))


class Crashable(Etcd):
    """pyetcd on `data`, by default `directory/data`. Not started when made."""

    def __init__(
        self, directory: Path, *, data: Path | None = None, forked: bool = True, **flags: object
    ) -> None:
        self.directory = directory
        self.data = data or directory / "data"
        self.flags = {name.replace("_", "-"): str(value) for name, value in flags.items()}
        self.port, self.peer_port = free_port(), free_port()
        self.is_real = not forked

    def command(self) -> list[str]:
        command = super().command()
        return [f"--data-dir={self.data}" if part.startswith("--data-dir=") else part for part in command]

    def refused(self, prepare: Callable[[], object] | None = None) -> Refusal:
        """Make a start that is expected to fail, and return its outcome."""
        self.begin(prepare)
        return self.ending(REFUSAL_SECONDS)

    def ending(self, seconds: float) -> Refusal:
        """Wait for the process to exit by itself."""
        code = self.process.wait(seconds)
        text = self.printed.text()
        lines = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
        assert "Traceback" not in text, text
        return Refusal(code, lines, text)

    def end(self) -> None:
        self.process.end()

    def close(self) -> None:
        if hasattr(self, "process"):
            self.end()

    def refuses(self, *words: str) -> Refusal:
        """Assert that a start is refused promptly, with exit code 1 and one fatal line that contains `words`,
        and that the directory is unchanged."""
        before = contents(self.data)
        refusal = self.refused()
        assert refusal.code == 1, refusal.text
        assert all(word in refusal.fatal for word in words), (words, refusal.text)
        after = contents(self.data)
        assert before.keys() == after.keys()
        assert before == after
        return refusal


def contents(directory: Path) -> dict[str, bytes | int | str]:
    """Everything in a directory, to be compared: files by their bytes, directories by their mode."""
    found: dict[str, bytes | int | str] = {}
    for path in sorted(directory.rglob("*")):
        name = str(path.relative_to(directory))
        if path.is_symlink():
            found[name] = os.readlink(path)
        elif path.is_dir():
            found[name] = path.stat().st_mode
        else:
            found[name] = path.read_bytes()
    return found
