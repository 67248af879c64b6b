"""`watch`: runs one watcher from the command line or, with `--interactive`, any number from stdin.

Each event may start a program.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator

from pyetcd.base import gotext
from pyetcd.cli import command
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl import programs
from pyetcd.cli.etcdctl.connection.watcher import WatchRunner
from pyetcd.cli.etcdctl.formats.output import WatchAnswer, emit, flush
from pyetcd.cli.etcdctl.session import Session, raw
from pyetcd.cli.exits import BAD_ARGS, ERROR, INTERRUPTED, INVALID_INPUT, Exit
from pyetcd.proto import lite
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import Message

BAD_NUMBER = "bad number of arguments"
CONFLICT = "bad number of arguments (found conflicting environment key)"
NO_COMMANDS = "bad number of arguments (found separator --, but no commands)"


class WatchCommand:
    """A parsed watch command. `keys` holds the key and an optional range end. `program` runs per event."""

    __slots__ = ("call", "keys", "program")

    def __init__(self, call: Invocation, environment_keys: list[str]) -> None:
        positional = call.args if call.dash is None else call.args[: call.dash]
        self.program = [] if call.dash is None else call.args[call.dash :]
        if call.dash is not None and not self.program:
            raise Exit(BAD_ARGS, NO_COMMANDS)
        if environment_keys and positional:
            raise Exit(BAD_ARGS, CONFLICT)
        self.keys = environment_keys or positional
        if not self.keys and call.dash is None:
            raise Exit(BAD_ARGS, BAD_NUMBER)
        self.call = call

    def request(self) -> Message:
        return create_request(self.call, self.keys)


def environment_keys() -> list[str]:
    """Return the key and range end from the environment, omitting those that are unset."""
    key, range_end = os.environ.get("ETCDCTL_WATCH_KEY", ""), os.environ.get("ETCDCTL_WATCH_RANGE_END", "")
    if range_end and not key:
        value = gotext.quote(range_end)
        raise Exit(BAD_ARGS, f"ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={value}")
    return [name for name in (key, range_end) if name]


def create_request(call: Invocation, keys: list[str]) -> Message:
    """Build the WatchCreateRequest from the flags and keys."""
    if not keys:
        raise Exit(BAD_ARGS, BAD_NUMBER)
    key, range_end = raw(keys[0]), b""
    if len(keys) == 2:
        if call.on("prefix"):
            raise Exit(BAD_ARGS, "`range_end` and `--prefix` are mutually exclusive")
        range_end = raw(keys[1])
    if call.on("prefix"):
        key, range_end = (key, prefix_end(key)) if key else (b"\0", b"\0")
    return Message(
        "etcdserverpb.WatchCreateRequest",
        key=key,
        range_end=range_end,
        start_revision=call.number("rev"),
        prev_kv=call.on("prev-kv"),
        progress_notify=call.on("progress-notify"),
    )


def watch(call: Invocation) -> None:
    keys = environment_keys()
    if call.on("interactive"):
        if call.args:
            raise Exit(BAD_ARGS, "--interactive takes no arguments: it reads each watch from standard input")
        _interactive(call, keys)
        return
    wanted = WatchCommand(call, keys)
    session = Session(call)
    _follow(session, WatchRunner(session.client, wanted.request()), wanted.program)
    raise Exit(INTERRUPTED, "watch is canceled by the server")


def _follow(session: Session, watcher: WatchRunner, program: list[str]) -> None:
    """Print the watcher's responses until it ends."""
    for answer in watcher.answers():
        if answer.canceled:
            print(f"watch was canceled ({answer.error or '<nil>'})", file=sys.stderr, flush=True)
        if answer.is_progress and answer.header is not None:
            emit(f"progress notify: {answer.header.number('revision')}\n")
        session.printer.watch(answer)
        flush()
        if program:
            _run(program, answer)


def _run(program: list[str], answer: WatchAnswer) -> None:
    """Start the program once for each event, without an input, and wait for it."""
    revision = answer.header.number("revision") if answer.header is not None else 0
    for event in answer.events:
        kind = lite.enum_name("mvccpb.Event.EventType", event.type)
        variables = {
            "ETCD_WATCH_REVISION": str(revision),
            "ETCD_WATCH_EVENT_TYPE": gotext.quote(kind),
            "ETCD_WATCH_KEY": gotext.quote(event.kv.key),
            "ETCD_WATCH_VALUE": gotext.quote(event.kv.value),
        }
        try:
            programs.run(program, {**os.environ, **variables})
        except programs.Failed as error:
            shown = "[" + " ".join(map(gotext.quote, program)) + "]"
            _complain(f"command {shown} error ({error})")
            raise Exit(ERROR) from None


def _interactive(call: Invocation, keys: list[str]) -> None:
    """Read `watch …` and `progress` lines until stdin ends; each watch runs in a thread of its own."""
    from threading import Thread

    session = Session(call)
    watchers: list[WatchRunner] = []
    threads: list[Thread] = []
    try:
        for line in _stdin_lines():
            wanted = _command_in(line, keys, watchers)
            if wanted is None:
                continue
            try:
                watcher = WatchRunner(session.client, wanted.request())
            except Exit as refused:
                _complain(f"Invalid command {line} ({refused.message})")
                continue
            watchers.append(watcher)
            arguments = (session, watcher, wanted.program)
            threads.append(Thread(target=_follow_in_background, args=arguments, daemon=True))
            threads[-1].start()
    finally:
        # No thread may wait on the wire while the interpreter shuts down.
        for watcher in watchers:
            watcher.close()
        for thread in threads:
            thread.join()


def _stdin_lines() -> Iterator[str]:
    """Yield the commands on stdin, then raise Exit. Only a terminal's empty lines count as commands."""
    from pyetcd.cli.etcdctl.stdin import STDIN

    while line := STDIN.read_line():
        if STDIN.is_terminal and not line.endswith("\n"):
            break
        line = line.rstrip(" \t\r\n")
        if line or STDIN.is_terminal:
            yield line
    raise Exit(INVALID_INPUT, "error reading watch request line: EOF")


def _command_in(line: str, keys: list[str], watchers: list[WatchRunner]) -> WatchCommand | None:
    """Handle one input line. Return the watch that it requests, or None for any other line."""
    from pyetcd.cli.etcdctl import words
    from pyetcd.cli.etcdctl.tree import watch_command

    args = words.split(line)
    if not args:
        _complain(f"Invalid command: {line} (watch and progress supported)")
    elif args[0] == "progress":
        for watcher in watchers:
            watcher.request_progress()
    elif args[0] != "watch":
        _complain(f"Invalid command {line} (only support watch)")
    elif len(args) < 2 and not keys:
        _complain(f"Invalid command {line} (command type or key is not provided)")
    else:
        try:
            inner = command.parse(watch_command(), args[1:], args[1:])
        except (command.BadCommandFlag, command.CommandHelpWanted) as error:
            raise Exit(BAD_ARGS, str(error) or "pflag: help requested") from None
        return WatchCommand(inner, keys)
    return None


def _follow_in_background(session: Session, watcher: WatchRunner, program: list[str]) -> None:
    try:
        _follow(session, watcher, program)
    except Exit as error:
        if error.message is not None:
            _complain(f"Error: {error.message}")
        flush()
        os._exit(error.code)


def _complain(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
