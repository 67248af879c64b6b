"""`txn`: reads comparisons, success requests and failure requests from stdin and sends the transaction.

An empty line ends each of the three lists. Editors trim empty lines from the end of a file, so the end of a
regular file also ends a transaction that has a success request. The end of a pipe does not: its writer may
have died, and half a transaction must never be sent. Surplus empty lines would move requests to another list.
They are reported where the input shows them.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator

from pyetcd.base import gotext
from pyetcd.cli import command
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl import words
from pyetcd.cli.etcdctl.commands import kv
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.session import Session
from pyetcd.cli.etcdctl.stdin import STDIN
from pyetcd.cli.etcdctl.tree import del_command, get_command, put_command
from pyetcd.cli.exits import INVALID_INPUT, Exit
from pyetcd.cli.usage import usage_text
from pyetcd.net.dialing import Deadline
from pyetcd.proto.lite import Message

LAYOUT = "comparisons, success requests and failure requests each end with exactly one empty line"
RESULTS = {"=": 0, ">": 1, "<": 2, "!=": 3}
TARGETS = {
    "ver": (0, "version"),
    "version": (0, "version"),
    "c": (1, "create_revision"),
    "create": (1, "create_revision"),
    "m": (2, "mod_revision"),
    "mod": (2, "mod_revision"),
    "val": (3, "value"),
    "value": (3, "value"),
    "lease": (4, "lease"),
}


def txn(call: Invocation) -> None:
    session = Session(call)
    request = _read_request(call.on("interactive"))
    # As in etcdctl, a transaction has no deadline, because typing it may outlast the command timeout.
    answer = session.call("/etcdserverpb.KV/Txn", request, "etcdserverpb.TxnResponse", deadline=Deadline())
    session.printer.txn(answer)


def _read_request(asks: bool) -> Message:
    compares = [parse_compare(line) for line in _lines(asks, "compares:")]
    success: list[Message] = []
    failure: list[Message] = []
    for name, branch in (("success", success), ("failure", failure)):
        for line in _lines(asks, f"{name} requests (get, put, del):", lambda: bool(success)):
            if "(" in line and line.partition("(")[0] in TARGETS:
                cause = f"line {STDIN.number} is a comparison, but an empty line has ended the comparisons"
                raise Exit(INVALID_INPUT, f"invalid txn request: {line} ({cause})")
            branch.append(parse_operation(line))
    if STDIN.peek_word().partition("(")[0] in ("get", "put", "del", *TARGETS):
        cause = f"the transaction ends at line {STDIN.number}, but more follows"
        raise Exit(INVALID_INPUT, f"too many empty lines: {cause} ({LAYOUT})")
    return Message("etcdserverpb.TxnRequest", compare=compares, success=success, failure=failure)


def _lines(asks: bool, prompt: str, may_end: Callable[[], bool] = lambda: False) -> Iterator[str]:
    """Yield the lines of one list. Raise Exit if the input ends, unless it is a file and `may_end()`."""
    if asks:
        emit(prompt + "\n")
        flush()
    while True:
        line = STDIN.read_line()
        text = line.strip()
        if not line.endswith("\n") and not (STDIN.is_file and (text or may_end())):
            if STDIN.is_terminal or not STDIN.number:
                raise Exit(INVALID_INPUT, "EOF")
            raise Exit(INVALID_INPUT, f"EOF: an empty line is missing after line {STDIN.number} ({LAYOUT})")
        if not text:
            return
        yield text


def parse_compare(line: str) -> Message:
    """Parse a comparison such as `mod("key") > "0"`. Raise Exit if it is malformed."""
    target, parenthesis, rest = line.partition("(")
    if not parenthesis:
        raise Exit(INVALID_INPUT, f"malformed comparison: {line}")
    key, operator, value, complete = _parts(rest)
    if not complete:
        got = f"{target}({gotext.quote(key)}) {operator} {gotext.quote(value)}"
        raise Exit(INVALID_INPUT, f"malformed comparison: {line}; got {got}")
    if target not in TARGETS:
        raise Exit(INVALID_INPUT, f"malformed comparison: {line} (unknown target {target})")
    number, field = TARGETS[target]
    try:
        compared: bytes | int
        if field == "value":
            compared = value.encode("utf-8", "surrogateescape")
        else:
            compared = gotext.parse_int(value, base=16 if field == "lease" else 10)
    except gotext.GoValueError:
        raise Exit(INVALID_INPUT, f"invalid txn compare request: {line}") from None
    if operator not in RESULTS:
        # etcdctl ends with a Go panic here.
        raise Exit(INVALID_INPUT, f"malformed comparison: {line} (unknown operator {operator})")
    compare = Message("etcdserverpb.Compare", result=RESULTS[operator], target=number)
    compare.values["key"] = key.encode("utf-8", "surrogateescape")
    compare.values[field] = compared
    return compare


def _parts(text: str) -> tuple[str, str, str, bool]:
    """Split `"key") operator "value"` into its three parts, and report whether it has these and no more."""
    key = operator = value = ""
    try:
        key, rest = _quoted(text)
        if rest[:1] == ")" and rest[1:2].isspace():
            operator, rest = _word(rest[1:].lstrip())
            value, rest = _quoted(rest)
            return key, operator, value, not rest.strip()
    except gotext.GoValueError:
        pass
    return key, operator, value, False


def _word(text: str) -> tuple[str, str]:
    """Split the text before its first whitespace character."""
    end = next((at for at, letter in enumerate(text) if letter.isspace()), len(text))
    return text[:end], text[end:]


def _quoted(text: str) -> tuple[str, str]:
    text = text.lstrip()
    if text[:1] != "`":
        return gotext.unquote(text)
    value, mark, rest = text[1:].partition("`")
    if not mark:
        raise gotext.GoValueError("unexpected EOF")
    return value, rest


def parse_operation(line: str) -> Message:
    """Parse a request such as `put key "value"`, with that command's flags. Raise Exit if it is malformed."""
    args = words.split(line)
    if len(args) < 2:
        raise Exit(INVALID_INPUT, f"invalid txn compare request: {line}")
    root = command.Command("", commands=[get_command(), put_command(), del_command()])
    chosen = root
    try:
        chosen, rest = command.resolve(root, args)
        call = command.parse(chosen, rest, args)
    except command.UnknownCommand, command.BadCommandFlag, command.CommandHelpWanted:
        if chosen is not root:
            print(usage_text(chosen), file=sys.stderr)
        raise Exit(INVALID_INPUT, f"invalid txn request: {line}") from None
    operation = Message("etcdserverpb.RequestOp")
    if chosen.name == "get":
        operation.values["request_range"] = kv.get_request(call)
    elif chosen.name == "put":
        if call.flags["ttl"].changed:
            raise Exit(INVALID_INPUT, f"a transaction cannot grant a lease, use --lease for --ttl: {line}")
        operation.values["request_put"] = kv.put_request(call, bytes)
    elif chosen.name == "del":
        operation.values["request_delete_range"] = kv.delete_request(call)
    else:
        raise Exit(INVALID_INPUT, f"invalid txn request: {line}")
    return operation
