"""The exit codes of the client programs, and the exception that carries one."""

from __future__ import annotations

ERROR = 1
BAD_CONNECTION = 2
PANIC = 2  # where Go panics
INVALID_INPUT = 3  # malformed input on stdin
BAD_FEATURE = 4  # a flag's value is well-formed but not supported
INTERRUPTED = 5
BAD_ARGS = 128
CANCELED_PROMPT = 255  # Ctrl-C at a password prompt


class Exit(Exception):
    """Ends the program with `code`. A message is printed to stderr as `Error: message`."""

    def __init__(self, code: int, message: str | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
