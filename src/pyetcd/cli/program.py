"""Runs the command that a command line selects, and turns its exceptions into an exit code.

etcdctl and etcdutl share this module. They differ in their help texts. etcdutl also prints a usage error
twice, because in Go both cobra and the main function print it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module

from pyetcd.base.gotext import os_error
from pyetcd.cli import command
from pyetcd.cli.exits import ERROR, Exit

_OTHER_PROGRAM = {"etcdctl": "etcdutl", "etcdutl": "etcdctl"}


def later(package: str, module: str, function: str) -> Callable[[command.Invocation], None]:
    """Return a function that imports a command's implementation and runs it."""

    def run(call: command.Invocation) -> None:
        chosen: Callable[[command.Invocation], None] = getattr(import_module(f"{package}.{module}"), function)
        chosen(call)

    return run


def main(
    tree: command.Command,
    arguments: Sequence[str] | None,
    help_of: Callable[[command.Command], str],
    *,
    twice: bool = False,
) -> int:
    """Run the program and return its exit code. `arguments` has the form of `sys.argv`, its default."""
    argv = list(sys.argv if arguments is None else arguments)[1:]
    try:
        code = _run(tree, argv, help_of, twice)
        sys.stdout.flush()
    except BrokenPipeError:
        return _die_by("SIGPIPE")
    except KeyboardInterrupt:
        return _die_by("SIGINT")
    except OSError as error:
        if not _is_of_output(error):
            raise
        return _fail(f"Error: write /dev/stdout: {os_error(error)}")
    return code


def _is_of_output(error: OSError) -> bool:
    """Return whether the error came from writing to stdout. If so, discard the pending output.

    Any other write error either carries a file name or is reported by the command itself.
    """
    import errno

    if error.filename is not None or error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO):
        return False
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    sys.stdout.flush()
    return True


def _run(
    tree: command.Command, argv: list[str], help_of: Callable[[command.Command], str], twice: bool
) -> int:
    try:
        chosen, rest = command.resolve(tree, argv)
    except command.UnknownCommand as error:
        again = f"\nError: {error}" if twice else ""
        _fail(f"Error: {error}\nRun '{tree.path} --help' for usage.{again}")
        _name_other_program(tree, argv)
        return ERROR
    code = _run_command(chosen, rest, argv, help_of, twice=twice)
    if chosen.run is None and rest:
        _name_other_program(tree, argv)
    return code


def _name_other_program(tree: command.Command, argv: list[str]) -> None:
    """Say so if etcdctl was given a command of etcdutl, or the other way round."""
    if tree.name not in _OTHER_PROGRAM:
        return
    other = import_module(f"pyetcd.cli.{_OTHER_PROGRAM[tree.name]}.tree").root()
    meant = command.named_in_full(other, argv)
    if meant is not None:
        sys.stdout.flush()
        print(f"Nothing was done. {other.name} has this command: run '{meant.path}'.", file=sys.stderr)


def _run_command(
    chosen: command.Command,
    rest: list[str],
    argv: list[str],
    help_of: Callable[[command.Command], str],
    *,
    twice: bool,
) -> int:
    try:
        call = command.parse(chosen, rest, argv)
        if chosen.run is None:
            raise command.CommandHelpWanted(chosen)
        chosen.run(call)
    except command.CommandHelpWanted as error:
        sys.stdout.write(help_of(error.command))
    except command.BadCommandFlag as error:
        from pyetcd.cli.usage import usage_text

        again = f"\nError: {error}" if twice else ""
        return _fail(f"Error: {error}\n{usage_text(chosen)}{again}")
    except Exit as error:
        sys.stdout.flush()
        if error.message is not None:
            _fail(f"Error: {error.message}")
        return error.code
    return 0


def _fail(text: str) -> int:
    data = f"{text}\n".encode("utf-8", "surrogateescape")
    sys.stderr.flush()
    sys.stderr.buffer.write(data)
    sys.stderr.flush()
    return ERROR


def _die_by(name: str) -> int:
    """Terminate by the signal's default action, so that the shell sees the cause."""
    import signal

    number = signal.Signals[name]
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
    return 128 + number
