"""`get`, `put`, `del` and `compaction`.

`txn` uses the same functions to build the requests in its input.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable

from pyetcd.base import gotext
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.session import Session, hex_id, raw
from pyetcd.cli.etcdctl.tree import PUT_NEEDS
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import Message

SORT_ORDERS = {"": 0, "ASCEND": 1, "DESCEND": 2}
SORT_TARGETS = {"": 0, "KEY": 0, "VERSION": 1, "CREATE": 2, "MODIFY": 3, "VALUE": 4}
DELETE_RANGE_PAUSE_SECONDS = 2
ONE_OF_PREFIX_AND_FROM_KEY = "`--prefix` and `--from-key` cannot be set at the same time, choose one"
ONE_ARGUMENT = "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"


def serializable(consistency: str, shown: str | None = None) -> bool:
    """Return whether `--consistency` asks for a serializable read.

    Raise Exit for an unknown value. The message names `shown` instead of the value, if it is given.
    """
    if consistency not in ("l", "s"):
        name = gotext.quote(consistency if shown is None else shown)
        raise Exit(BAD_FEATURE, f"unknown consistency flag {name}")
    return consistency == "s"


def get_request(call: Invocation) -> Message:
    """Build the RangeRequest from `get`'s flags and arguments."""
    if call.on("prefix") and call.on("from-key"):
        raise Exit(BAD_ARGS, ONE_OF_PREFIX_AND_FROM_KEY)
    if call.on("keys-only") and call.on("count-only"):
        raise Exit(BAD_ARGS, "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
    local = serializable(call.text("consistency"))
    key, range_end = _key_range(call)
    order, target = _sorting(call)
    bounds = {
        name: max(0, call.number(flag))
        for name, flag in (
            ("min_create_revision", "min-create-rev"),
            ("max_create_revision", "max-create-rev"),
            ("min_mod_revision", "min-mod-rev"),
            ("max_mod_revision", "max-mod-rev"),
        )
    }
    for kind, flag in (("create", "Create"), ("mod", "Mod")):
        low, high = bounds[f"min_{kind}_revision"], bounds[f"max_{kind}_revision"]
        if 0 < high < low:
            raise Exit(BAD_FEATURE, f"getMin{flag}Rev(={low}) > getMax{flag}Rev(={high})")
    return Message(
        "etcdserverpb.RangeRequest",
        key=key,
        range_end=range_end,
        limit=call.number("limit"),
        revision=max(0, call.number("rev")),
        sort_order=order,
        sort_target=target,
        serializable=local,
        keys_only=call.on("keys-only"),
        count_only=call.on("count-only"),
        **bounds,
    )


def _key_range(call: Invocation) -> tuple[bytes, bytes]:
    """Return key and range_end from the arguments, `--prefix` and `--from-key`."""
    key = raw(call.args[0])
    if len(call.args) > 1 and (call.on("prefix") or call.on("from-key")):
        raise Exit(BAD_ARGS, ONE_ARGUMENT)
    if call.on("from-key") or (call.on("prefix") and not key):
        return key or b"\0", b"\0"
    if call.on("prefix"):
        return key, prefix_end(key)
    return key, raw(call.range_end(call.args[1])) if len(call.args) > 1 else b""


def _sorting(call: Invocation) -> tuple[int, int]:
    order, target = call.text("order"), call.text("sort-by")
    if order.upper() not in SORT_ORDERS:
        raise Exit(BAD_FEATURE, f"bad sort order {order}")
    if target.upper() not in SORT_TARGETS:
        raise Exit(BAD_FEATURE, f"bad sort target {target}")
    order_number, target_number = SORT_ORDERS[order.upper()], SORT_TARGETS[target.upper()]
    if target_number == 0 and order_number == 1:
        order_number = 0  # keys are in ascending order anyway, and a limit is cheaper without sorting
    return order_number, target_number


def get(call: Invocation) -> None:
    request = get_request(call)
    for flag in ("from", "archive-key-file", "timeline"):
        if call.on(flag) and not call.on("history"):  # --from may be a slip for --from-key
            raise Exit(BAD_ARGS, f"`--{flag}` is only for `--history`")
    session = Session(call)
    if call.on("history"):
        from pyetcd.cli.etcdctl.extensions import history

        history.show(call, session, request)
        return
    show: Callable[[Message], None] = session.printer.get
    if call.text("decode"):
        from pyetcd.cli.etcdctl.extensions import decoded

        show = decoded.shows(call.text("decode"), session.printer)
    if call.on("stream"):
        answer = _get_stream(session, request)
    else:
        answer = session.call("/etcdserverpb.KV/Range", request, "etcdserverpb.RangeResponse", reads=True)
    if call.on("count-only") and session.settings.format != "fields":
        raise Exit(BAD_ARGS, "--count-only is only for `--write-out=fields`")
    if call.on("print-value-only"):
        from pyetcd.cli.etcdctl.formats.simple import SimplePrinter

        if not isinstance(session.printer, SimplePrinter):
            raise Exit(BAD_ARGS, "print-value-only is only for `--write-out=simple`")
        session.printer.values_only = True
    show(answer)


def _get_stream(session: Session, request: Message) -> Message:
    from pyetcd.cli.etcdctl.commands.streams import receive_all

    answer = Message("etcdserverpb.RangeResponse")
    for piece in receive_all(
        session,
        "/etcdserverpb.KV/RangeStream",
        request,
        "etcdserverpb.RangeStreamResponse",
        needs_leader=not request.flag("serializable"),
    ):
        answer.merge(piece.child("range_response"))
    return answer


def put_request(call: Invocation, read_value: Callable[[], bytes]) -> Message:
    """Build the PutRequest. Call `read_value` if the value is not among the arguments."""
    keeps_value = call.on("ignore-value")
    if keeps_value and len(call.args) > 1:
        raise Exit(BAD_ARGS, "put command needs only 1 argument when 'ignore-value' is set")
    value = b""
    if not keeps_value:
        value = raw(call.args[1]) if len(call.args) > 1 else read_value()
        if len(call.args) == 1 and not value:
            raise Exit(BAD_ARGS, PUT_NEEDS)
    return Message(
        "etcdserverpb.PutRequest",
        key=raw(call.args[0]),
        value=value,
        lease=hex_id(call.text("lease"), "bad lease ID ({}), expecting ID in Hex"),
        prev_kv=call.on("prev-kv"),
        ignore_value=keeps_value,
        ignore_lease=call.on("ignore-lease"),
    )


def put(call: Invocation) -> None:
    ttl = _ttl_seconds(call)
    request = put_request(call, sys.stdin.buffer.read)
    session = Session(call)
    if ttl:  # if the put fails, the lease just expires: revoking it could delete a key that was written
        grant = Message("etcdserverpb.LeaseGrantRequest", TTL=ttl)
        lease = session.call("/etcdserverpb.Lease/LeaseGrant", grant, "etcdserverpb.LeaseGrantResponse")
        request.values["lease"] = lease.number("ID")
    session.printer.put(session.call("/etcdserverpb.KV/Put", request, "etcdserverpb.PutResponse"))


def _ttl_seconds(call: Invocation) -> int:
    """Return `--ttl` rounded up to seconds, or 0 without the flag. A bare number means seconds."""
    if not call.flags["ttl"].changed:
        return 0
    if call.flags["lease"].changed or call.on("ignore-lease"):
        raise Exit(BAD_ARGS, "`--ttl` grants a new lease, so it excludes `--lease` and `--ignore-lease`")
    text = call.text("ttl")
    try:
        ns = gotext.parse_duration_ns(f"{text}s" if text.isdigit() else text, with_days=True)
    except gotext.GoValueError:
        ns = 0
    if ns <= 0:
        raise Exit(BAD_ARGS, f"bad --ttl {gotext.quote(text)}, expecting a positive time such as 60s or 48h")
    return -(-ns // 10**9)


def delete_request(call: Invocation) -> Message:
    """Build the DeleteRangeRequest. Warn and pause if a range is given without `--range`."""
    if call.on("prefix") and call.on("from-key"):
        raise Exit(BAD_ARGS, ONE_OF_PREFIX_AND_FROM_KEY)
    key, range_end = _key_range(call)
    if len(call.args) > 1 and not call.on("range"):
        if switch := call.switch_before(call.args[1]):  # as in `--prev-kv 1`
            remedy = "put range_end directly after the key, or pass --range"
            raise Exit(BAD_ARGS, f"the word after --{switch.name} would be the end of a range: {remedy}")
        first, last = map(gotext.quote, call.args)
        print(
            f"Warning: Keys between {first} and {last} will be deleted. Please interrupt the command within"
            f" next {DELETE_RANGE_PAUSE_SECONDS} seconds to cancel. You can provide `--range` flag to avoid"
            " the delay.",
            file=sys.stderr,
        )
        time.sleep(DELETE_RANGE_PAUSE_SECONDS)
    return Message(
        "etcdserverpb.DeleteRangeRequest", key=key, range_end=range_end, prev_kv=call.on("prev-kv")
    )


def delete(call: Invocation) -> None:
    request = delete_request(call)
    session = Session(call)
    answer = session.call("/etcdserverpb.KV/DeleteRange", request, "etcdserverpb.DeleteRangeResponse")
    session.printer.delete(answer)


def compaction(call: Invocation) -> None:
    try:
        revision = gotext.parse_int(call.args[0], base=10)
    except gotext.GoValueError as error:
        raise Exit(ERROR, str(error)) from None
    session = Session(call)
    request = Message("etcdserverpb.CompactionRequest", revision=revision, physical=call.on("physical"))
    session.call("/etcdserverpb.KV/Compact", request, "etcdserverpb.CompactionResponse")
    emit(f"compacted revision {revision}\n")
