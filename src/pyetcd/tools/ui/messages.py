"""The JSON that the page and the process exchange.

A request is an object with the keyword arguments of an action. The response has a line `{"result": …}` for
each step, and then `{"end": true}` or `{"error": text, "kind": kind, "detail": text}`. A slice of a response
ends with `{"more": ticket}` instead (`server.py`).

Keys travel as `explore.key_text`, which keeps any bytes. IDs travel as hexadecimal text, because
JavaScript's numbers cannot hold 64 bits.
"""

from __future__ import annotations

import base64
import dataclasses
import inspect
import json
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from typing import Final, NewType, get_args, get_origin, get_type_hints

from pyetcd import explore
from pyetcd.client import errors
from pyetcd.tools.ui.outages import outage_at

Id = NewType("Id", int)
Steps = Generator[object]

PACE_SECONDS: Final = 0.25
ID_FIELDS: Final = frozenset({"id", "lease", "leader", "cluster_id"})
# For each failure: the kind that the page acts on, and the text that it shows. The first match counts.
FAILURES: Final[tuple[tuple[type[Exception], str, str], ...]] = (
    (explore.Conflict, "conflict", "The key has changed since you opened it. Nothing was written."),
    (errors.PermissionDenied, "denied", "Your etcd user has no permission for this."),
    (
        errors.AuthenticationFailed,
        "denied",
        "The cluster refuses this session's login. If its password has changed, restart etcdctl ui.",
    ),
    (errors.Unavailable, "unavailable", "{outage}"),
    (errors.OutcomeUnknown, "unknown", "The change may or may not have been made. {outage}"),
    (errors.NoSpace, "failed", "The database or the prefix is full. Space shows what fills it."),
    (errors.Compacted, "compacted", "The revision that this needs has been compacted."),
    (errors.LeaseNotFound, "failed", "The lease has ended."),
    (Exception, "failed", "{}"),
)


def arguments_for(action: Callable[..., object], body: bytes) -> dict[str, object]:
    """Parse a request by the annotations of the action's keyword parameters. Raise ValueError."""
    signature = inspect.signature(action, eval_str=True)
    try:
        given = json.loads(body)
        signature.bind(None, **given)
    except (ValueError, TypeError, RecursionError) as error:
        raise ValueError(f"invalid request: {error}") from None
    return {name: _parsed(name, each, signature.parameters[name].annotation) for name, each in given.items()}


def _parsed(name: str, value: object, kind: object) -> object:
    if get_origin(kind) is list:
        if isinstance(value, list):
            return [_parsed(name, each, get_args(kind)[0]) for each in value]
    elif type(None) in get_args(kind):
        return None if value is None else _parsed(name, value, get_args(kind)[0])
    elif isinstance(kind, type) and dataclasses.is_dataclass(kind) and isinstance(value, dict):
        kinds = get_type_hints(kind)
        if value.keys() == kinds.keys():
            return kind(**{field: _parsed(field, each, kinds[field]) for field, each in value.items()})
    elif kind is bytes and isinstance(value, str):
        return explore.parse_key(value)
    elif kind is Id and isinstance(value, str):
        return int(value, 16)
    elif type(value) is kind and not (isinstance(value, int) and not 0 <= value < 1 << 63):
        return value
    raise ValueError(f"invalid request: {name} cannot be {value!r:.40}")


def response_lines(run: Callable[[], object], endpoints: Sequence[str]) -> Generator[bytes]:
    """Run an action, which returns one result or yields several. It asks the cluster at `endpoints`."""
    try:
        outcome = run()
        if isinstance(outcome, Generator):
            with closing(outcome):
                for step in outcome:
                    yield _line(result=step)
        else:
            yield _line(result=outcome)
    except (errors.EtcdError, explore.Conflict, ValueError) as error:
        kind, text = next((kind, text) for failure, kind, text in FAILURES if isinstance(error, failure))
        outage = outage_at(endpoints, str(error))
        yield _line(error=text.format(error, outage=outage), kind=kind, detail=str(error))
    else:
        yield _line(end=True)


def paced[T](steps: Iterable[T]) -> Iterator[T]:
    """Thin out steps of which each replaces the one before. The first and the last always pass."""
    due = 0.0
    held: list[T] = []
    for step in steps:
        held = [step]
        if time.monotonic() >= due:
            yield held.pop()
            due = time.monotonic() + PACE_SECONDS
    yield from held


def fields(result: object, *properties: str) -> dict[str, object]:
    """Return the fields of a dataclass and the named properties."""
    assert dataclasses.is_dataclass(result)
    names = (*(field.name for field in dataclasses.fields(result)), *properties)
    return {
        name: id_text(getattr(result, name)) if name in ID_FIELDS else getattr(result, name) for name in names
    }


def id_text(number: int | None) -> str | None:
    """Format the ID of a lease or a member. In etcd, 0 means none."""
    return f"{number:016x}" if number else None


def file_part(done: int, total: int, data: bytes) -> object:
    """Return a step of a download."""
    return explore.Progress(done, total, base64.b64encode(data).decode())


def _line(**message: object) -> bytes:
    return json.dumps(message, default=_plain, separators=(",", ":")).encode() + b"\n"


def _plain(value: object) -> object:
    return explore.key_text(value) if isinstance(value, bytes) else fields(value)
